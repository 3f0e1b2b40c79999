# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/manual_helper.exs", __DIR__)

defmodule Holt.ManualTest do
  # Checks the manual's links, and its reference pages against the code.
  use ExUnit.Case

  import Holt.Manual

  @options "docs/reference/options.md"

  # Parts of the log messages that give their own cause or remedy, and so need no row in the
  # troubleshooting guide.
  @self_explanatory [
    # Membership and replication
    "refuses a member",
    "is too old for a rolling upgrade",
    "prevent_overlapping_partitions is on",
    "excludes this node",
    "is stalled",
    "cannot decode a value",
    "these options are ignored, as in Horde",
    "because it has no option members",
    "has no effect in holt and is ignored",
    "the application holt is not running",
    "acknowledged its last writes",
    "ignored an unexpected message",
    # Names and children
    "has not returned from its start function",
    "the conflict function",
    "the distribution module failed",
    "the quorum callback of",
    "the callback",
    "the telemetry handler for",
    "has crashed on the state that it was given",
    "fail or hang on this node",
    "could not be started",
    "does not handle begin_handoff",
    "exceed spec_bytes_max",
    "no member can run",
    "messages still in its mailbox",
    "no member lists",
    "is dropped as a duplicate",
    # Entities and singletons
    "synchronous_commit is off",
    "keeps its state, and runs",
    "although its after_save/1 has failed",
    "waits for each save",
    "different ids",
    "two clusters share the table",
    "has not stopped in time",
    "are sent without being stored",
    "has finished with the reason",
    "crashed or failed to start",
    "keeps failing on this node",
    # Discovery and holtd
    "this node is not ready",
    "is accessible to other users",
    "can be read by others",
    "cannot use --socket",
    "dropped C program",
    "is taken by another node",
    "refused the name",
    "cannot listen on",
    "cannot serve HTTP",
    "sent an invalid control message",
    "discovery by",
    "move it away to start without it",
    "because of --no-vote",
    "runs no node with the base name",
    "is unknown and ignored",
    "names an Erlang atom",
    "type mismatch with",
    "DNS lookup of",
    "is set twice",
    "too few members are present",
    "cannot start",
    "out of memory",
    "cannot reload the TLS files",
    "the previous snapshot is kept",
    "closing the connection to",
    "lost a name conflict"
  ]

  test "no link or anchor is dead" do
    assert [] == for(page <- pages(), link <- links(page), dead?(page, link), do: {page, link})
  end

  test "the link check detects missing files and anchors" do
    refute dead?(@options, "../../README.md#install")
    assert dead?(@options, "../../README.md#no-such-heading")
    assert dead?(@options, "#install")
    assert dead?(@options, "README.md")
  end

  test "the README's table links to every page" do
    assert files("docs/**/*.md") -- listed_pages() == []
  end

  test "the site's sidebar follows the README" do
    site = site()
    assert Enum.map(site[:extras], &title/1) == Enum.map(["README.md" | listed_pages()], &title/1)
    parts = for {group, _} <- site[:groups_for_extras], do: hd(String.split(group, ":"))
    assert Enum.dedup(parts) == ["Start", "Look up", "For maintainers"]
    assert Enum.flat_map(site[:groups_for_extras], &elem(&1, 1)) == tl(site[:extras])
  end

  test "no anchor is dead on the site" do
    pages = site()[:extras]
    links = for page <- pages, link <- links(page), link =~ "#", do: {page, link}
    assert Enum.any?(links, fn {_page, link} -> link == "recipes.md#change-the-state-s-shape" end)
    assert Enum.filter(links, fn {_page, link} -> dead_on_site?(pages, link) end) == []
    assert dead_on_site?(pages, "recipes.md#change-the-states-shape")
  end

  test "the API reference links to the right pages and anchors, on GitHub and on the site" do
    pages = site()[:extras]
    links = captures(~r/\b(docs\/[\w\/-]+\.md(?:#[\w-]+)?)/, public_sources())
    assert "docs/guides/entities.md#failures" in links

    for link <- links do
      [file | _] = String.split(link, "#")
      refute dead?("README.md", link) or dead_on_site?(pages, link), "#{link} is dead"
      assert title(on_site(pages, file)) == title(file), "#{file} has another name on the site"
    end
  end

  test "every page that a source file cites exists" do
    sources = sources("{src,lib,c_src,include,test,bench}/**/*.{erl,ex,exs,c,h}")
    cited = captures(~r/\b(docs\/[\w\/-]+\.md)/, sources)
    assert @options in cited
    assert Enum.reject(cited, &File.exists?(path(&1))) == []
  end

  test "every source path that a page cites exists" do
    text = Enum.map_join(pages(), &prose/1)
    cited = captures(~r/`((?:c_src|include|src|test|tools)\/[a-z_\/.*-]*)`/, text)
    assert "include/holt/replica.h" in cited
    # test/support is a folder of the reader's project.
    assert Enum.filter(cited -- ["test/support"], &(files(&1) == [])) == []
  end

  test "the reference lists every instance option" do
    # On a separate node: an ignored option is logged only once, and another test expects that.
    %{nodes: [node]} = Holt.Test.start_cluster(1)
    options = for atom <- atoms(), option?(node, atom), do: to_string(atom)
    assert ~w(probe_ms on_diffs max_restarts start_ms) -- options == []
    assert options -- row_names(read(@options)) == []
  end

  test "the reference lists every discovery option" do
    for source <- [:holt_gossip, :holt_discovery_dns, :holt_discovery_static] do
      assert {:error, {:probe, :unknown_option, expected}} = source.validate(%{probe: 1})
      assert "one of " <> options = to_string(expected)
      assert String.split(options, ", ") -- row_names(section(@options, "Discovery")) == []
    end
  end

  test "the reference lists every application setting" do
    settings = captures(~r/get_env\(holt, ([a-z_]+)/, sources("src/**/*.erl"))
    assert "show_log" in settings
    # The common and the advanced options say in their second column what they are for.
    elsewhere = captures(~r/^(\|[^|]*\|) application \|/m, read(@options))
    rows = Enum.join([section(@options, "Application settings") | elsewhere], "\n")
    assert settings -- row_names(rows) == []
    assert Enum.sort(settings) == Enum.map(:holt_unknown_settings.known(), &to_string/1)
  end

  test "the reference and --help list every command-line flag" do
    for glob <- ~w(c_src/client/**/holt.c c_src/node/**/options.c) do
      flags = captures(~r/\{ "([a-z-]+)", \w+_argument/, sources(glob))
      assert "cookie-file" in flags

      for text <- [read("docs/reference/holtd.md"), sources(glob)] do
        assert flags -- captures(~r/--([a-z-]+)/, text) == []
      end
    end
  end

  test "the log messages in the troubleshooting guide occur in the source" do
    source = String.replace(sources("{src,c_src}/**/*.{erl,c}"), ~r/"\s+"/, "")
    messages = explained_messages()
    assert messages != []
    assert Enum.reject(messages ++ @self_explanatory, &String.contains?(source, &1)) == []
  end

  test "the troubleshooting guide covers every warning and error that is logged" do
    source = String.replace(sources("src/**/*.erl"), ~r/"\s+"/, "")
    calls = ~r/(?:\?LOG_(?:WARNING|ERROR)\(|\w\((?:warning|error),[\w\s,]+)\s*"([^"]+)",/
    daemon = String.replace(sources("c_src/node/**/*.c"), ~r/"\s+"/, "")
    logged = captures(calls, source) ++ captures(~r/log_(?:warning|error)\(\s*"([^"]+)"/, daemon)
    listed = explained_messages()
    known = listed ++ @self_explanatory
    assert length(logged) > 10
    assert Enum.reject(logged -- ["%s"], &String.contains?(&1, known)) == []
  end

  defp explained_messages do
    row_names(section("docs/guides/troubleshooting.md", "Log messages"))
  end

  defp sources(glob), do: Enum.map_join(files(glob), &read/1)
  defp captures(regex, text), do: for([_, found] <- Regex.scan(regex, text), uniq: true, do: found)
  defp links(page), do: captures(~r/\]\((?!https?:)([^)\s]+)\)/, prose(page))

  defp dead?(page, link) do
    [file | anchor] = String.split(link, "#")
    target = if file == "", do: page, else: Path.join(Path.dirname(page), file)
    not File.exists?(path(target)) or Enum.any?(anchor, &(&1 not in anchors(target)))
  end

  defp anchors(page) do
    for heading <- captures(~r/^#+ (.*)$/m, prose(page)) do
      heading |> String.downcase() |> String.replace(~r/[^\w -]/u, "") |> String.replace(" ", "-")
    end
  end

  # The ExDoc configuration, whose `extras` are copies of the pages.
  defp site, do: File.cd!(path("."), fn -> elem(Code.eval_file("docs/ex_doc.exs"), 0) end)

  # ExDoc finds a page by its base name.
  defp on_site(pages, file), do: Enum.find(pages, &(Path.basename(&1) == Path.basename(file)))

  defp dead_on_site?(pages, link) do
    [file | anchor] = String.split(link, "#")
    page = on_site(pages, file)
    page == nil or Enum.any?(anchor, &(&1 not in site_anchors(page)))
  end

  # ExDoc 0.40 gives anchors only to the headings of levels 2 and 3.
  defp site_anchors(page) do
    for heading <- captures(~r/^###? (.*)$/m, prose(page)) do
      heading |> String.downcase() |> String.replace(~r/\W+/u, "-") |> String.trim("-")
    end
  end

  defp public_sources do
    erlang = for file <- files("src/**/*.erl"), read(file) =~ "transform, holt_doc}", do: file
    Enum.map_join(files("lib/**/*.ex") ++ erlang, &read/1)
  end

  defp listed_pages, do: captures(~r/\]\(([^)#]+\.md)/, section("README.md", "Documentation"))
  defp title(page), do: hd(captures(~r/^# (.*)$/m, read(page)))

  defp section(page, heading) do
    read(page) |> String.split("\n## ") |> Enum.find(&String.starts_with?(&1, heading))
  end

  # The code spans in the first column of each table.
  defp row_names(text), do: captures(~r/`([^`]+)`/, Enum.join(captures(~r/^\|([^|]*)\|/m, text)))

  # Every option starts a row of some table, so trying all tuple tags needs no second list.
  defp atoms, do: Enum.map(captures(~r/\{([a-z]\w*),/, sources("src/**/*.erl")), &String.to_atom/1)

  defp option?(node, key) do
    parsers = [
      holt_options: :parse,
      holt_options: :parse_map,
      holt_child_options: :parse,
      holt_names_options: :parse
    ]

    Enum.any?(parsers, fn {module, parse} ->
      result = Holt.Test.call(node, module, parse, [[{key, make_ref()}, name: :probe]])
      result != {:error, {:unknown_option, key}}
    end)
  end
end
