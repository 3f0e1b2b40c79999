# SPDX-License-Identifier: Apache-2.0
#
# Returns the ExDoc configuration for mix.exs.
#
# ExDoc resolves a link by its file's base name and cannot link to directories. So it gets copies
# of the pages with unique names, in which links to anything unpublished are plain text.
renamed = %{
  "examples/README.md" => "examples.md",
  "bench/README.md" => "benchmarks.md",
  "docs/reference/entities.md" => "entity-reference.md",
  "docs/internals/testing.md" => "how-holt-is-tested.md"
}

files = ~w({README,CHANGELOG,CONTRIBUTING}.md docs/**/*.{md,png,svg} {examples,bench}/README.md)
files = Enum.flat_map(files, &Path.wildcard/1)
names = Map.new(files, &{Path.expand(&1), renamed[&1] || Path.basename(&1)})
{pages, images} = Enum.split_with(files, &(Path.extname(&1) == ".md"))

copy = fn file, directory, contents ->
  path = Path.join(["_build/ex_doc_sources", directory, names[Path.expand(file)]])
  File.mkdir_p!(Path.dirname(path))
  File.write!(path, contents)
  path
end

relink = fn page ->
  Regex.replace(~r/\[([^\[\]]+)\]\(([^)#:\s]+)(#[^)]*|)\)/, File.read!(page), fn
    _link, label, target, anchor ->
      name = names[Path.expand(target, Path.dirname(page))]
      if name, do: "[#{label}](#{name}#{anchor})", else: label
  end)
end

for image <- images, do: copy.(image, "images", File.read!(image))

# A public type may be defined by one of an internal module, which has no page.
internal? = fn reference ->
  with [_, module] <- Regex.run(~r/\b(holt_\w+)[.:]/, reference) do
    not match?({:docs_v1, _, _, _, %{"en" => _}, _, _}, Code.fetch_docs(String.to_atom(module)))
  end
end

[
  main: "readme",
  output: "_build/ex_doc",
  formatters: ["html"],
  assets: %{"_build/ex_doc_sources/images" => "."},
  extras: for(page <- pages, do: copy.(page, Path.dirname(page), relink.(page))),
  skip_code_autolink_to: internal?,
  groups_for_extras: [
    Tutorial: ~r"/docs/guides/tutorial",
    Guides: ~r"/docs/guides/(?!migrate|tutorial)",
    Migration: ~r"/docs/(guides/migrate|compat)",
    Reference: ~r"/docs/(reference/|performance)",
    Internals: ~r"/docs/internals/"
  ],
  groups_for_modules: [
    "Placement strategies": ~r/^Holt.*(Distribution|\.Member$)/,
    Operations: [Holt.Cluster, Holt.Discovery, Holt.Metrics, Holt.Telemetry, Holt.Test],
    "Horde compatibility": [Holt.NodeListener, Holt.Tracker],
    "Erlang API": ~r/^:?holt/
  ]
]
