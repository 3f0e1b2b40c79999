[
  inputs: [
    "mix.exs",
    ".formatter.exs",
    "lib/**/*.ex",
    "{bench,test,tools}/**/*.{ex,exs}",
    "examples/**/*.{ex,exs}"
  ],
  line_length: 100
]
