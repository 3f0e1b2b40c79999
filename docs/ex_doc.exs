# SPDX-License-Identifier: Apache-2.0
#
# Returns the ExDoc configuration for mix.exs.
#
# ExDoc resolves a link by its file's base name and cannot link to directories. So it gets copies
# of the pages with unique names, in which links to anything unpublished are plain text. The docs
# of a module are not rewritten, so they cannot link to a renamed page.
renamed = %{
  "examples/README.md" => "examples.md",
  "bench/README.md" => "benchmarks.md",
  "docs/reference/entities.md" => "entity-reference.md",
  "docs/internals/entities.md" => "how-entities-work.md",
  "docs/internals/testing.md" => "how-holt-is-tested.md"
}

# The sidebar follows the README's last table. A page belongs to the first row that links to it.
[_, table] = String.split(File.read!("README.md"), "\n## Documentation\n")

listed =
  for [_, topic, cell] <- Regex.scan(~r/^\| ([^|]+) \| (.*) \|$/m, table),
      [_, page] <- Regex.scan(~r/\]\(([^)#]+)/, cell),
      do: {topic, page}

listed = Enum.uniq_by(listed, fn {_topic, page} -> page end)
pages = ["README.md" | for({_topic, page} <- listed, do: page)]
images = Path.wildcard("docs/**/*.{png,svg}")
names = Map.new(pages ++ images, &{Path.expand(&1), renamed[&1] || Path.basename(&1)})

copy = fn file, directory, contents ->
  path = Path.join(["_build/ex_doc_sources", directory, names[Path.expand(file)]])
  File.mkdir_p!(Path.dirname(path))
  File.write!(path, contents)
  path
end

# GitHub drops the punctuation in a heading, where ExDoc puts a hyphen.
translate_anchor = fn file, anchor ->
  Enum.find_value(Regex.scan(~r/^#+ (.*)$/m, File.read!(file)), anchor, fn [_, heading] ->
    text = String.downcase(heading)
    on_github = text |> String.replace(~r/[^\w -]/u, "") |> String.replace(" ", "-")
    if on_github == anchor, do: text |> String.replace(~r/\W+/u, "-") |> String.trim("-")
  end)
end

relink = fn page ->
  Regex.replace(~r/\[([^\[\]]+)\]\(([^)#:\s]*)(?:#([^)]*))?\)/, File.read!(page), fn
    _link, label, target, anchor ->
      file = if target == "", do: Path.expand(page), else: Path.expand(target, Path.dirname(page))

      cond do
        names[file] == nil -> label
        anchor == "" -> "[#{label}](#{names[file]})"
        true -> "[#{label}](#{names[file]}##{translate_anchor.(file, anchor)})"
      end
  end)
end

copies = Map.new(pages, &{&1, copy.(&1, Path.dirname(&1), relink.(&1))})

groups =
  for [{topic, _} | _] = row <- Enum.chunk_by(listed, fn {topic, _page} -> topic end),
      do: {topic, for({_topic, page} <- row, do: copies[page])}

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
  api_reference: false,
  extras: Enum.map(pages, &copies[&1]),
  groups_for_extras: groups,
  skip_code_autolink_to: internal?,
  groups_for_modules: [
    "Moving from Horde": ~r/^Holt\.FromHorde/,
    Entities: ~r/^Holt\.(Entity|Store|Context)/,
    "Phoenix and Ecto": [Holt.Migration, Holt.Plug.Ready, Holt.LiveDashboard],
    Processes: [Holt, Holt.Singleton, Holt.Names, Holt.Supervisor, Holt.DynamicSupervisor],
    "Replicated data": [Holt.Registry, Holt.Group, Holt.Crdt, Holt.Ring],
    "Placement strategies": ~r/^Holt.*(Distribution|\.Member$)/,
    Operations: [Holt.Cluster, Holt.Discovery, Holt.Metrics, Holt.Telemetry, Holt.Test],
    "Horde compatibility": [Holt.NodeListener, Holt.Tracker],
    "Erlang API": ~r/^:?holt/
  ]
]
