# SPDX-License-Identifier: Apache-2.0
Code.require_file("manual_helper.exs", __DIR__)

# Compiles examples/chat to files, so that other nodes can load it too.
ebin = Path.join(:code.lib_dir(:holt), "chat-#{System.pid()}")
File.mkdir_p!(ebin)
Code.append_path(ebin)
ExUnit.after_suite(fn _results -> File.rm_rf!(ebin) end)

{:ok, _modules, _warnings} =
  Holt.Manual.path("examples/chat/lib/**/*.ex")
  |> Path.wildcard()
  |> Kernel.ParallelCompiler.compile_to_path(ebin, return_diagnostics: true)
