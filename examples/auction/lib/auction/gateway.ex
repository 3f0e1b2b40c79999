# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Gateway do
  # Stands in for a payment provider, which charges each idempotency key only once.
  require Logger

  @spec charge(String.t(), pos_integer(), String.t()) :: :ok | :declined
  def charge(bidder, amount, idempotency_key) do
    Logger.info("charging #{bidder} #{amount} with key #{idempotency_key}")
    if bidder == "broken", do: raise("the provider cannot find this account")
    Process.sleep(Application.get_env(:auction, :charge_ms, 5_000))
    if amount <= 1_000, do: :ok, else: :declined
  end
end
