[
  inputs: [
    "mix.exs",
    ".formatter.exs",
    "lib/**/*.ex",
    "{bench,test,tools}/**/*.{ex,exs}",
    "examples/**/*.{ex,exs}"
  ],
  # For Phoenix and Ecto in examples/auction.
  locals_without_parens: [
    embed_templates: 1,
    live: 2,
    live_dashboard: 2,
    pipe_through: 1,
    plug: :*,
    socket: 3
  ],
  line_length: 100
]
