/* SPDX-License-Identifier: Apache-2.0 */
/* Names and keys of others, on the terminal of whoever looks. */
#include <string.h>

#include <CUnit/CUnit.h>

#include "syntax.h"

static void
check_name(const char *name, const char *shown)
{
  struct text text = { .bytes = NULL };
  syntax_show_name((const uint8_t *)name, strlen(name), &text);
  CU_ASSERT_STRING_EQUAL(text.bytes, shown);
  text_deinit(&text);
}

/* Neither escape sequences, nor what turns the direction of a line. */
static void
names_do_not_steer(void)
{
  check_name("app@app1.example.org", "app@app1.example.org");
  check_name("Elixir.MyApp.Names", "Elixir.MyApp.Names");
  check_name("\x1b[2Jred\x7f", "\\x1b[2Jred\\x7f");
  check_name("a\nb\tc\r", "a\\nb\\tc\\x0d");
  check_name("\xe6\x97\xa5\xe6\x9c\xac", "\xe6\x97\xa5\xe6\x9c\xac");
  /* CSI in one character; a line from right to left; a byte of no UTF-8. */
  check_name("\xc2\x9b"
             "2J",
             "\\x{9b}2J");
  check_name("a\xe2\x80\xae"
             "b",
             "a\\x{202e}b");
  check_name("a\xff"
             "b\xc3",
             "a\\x{ff}b\\x{c3}");
  check_name("\xc3\x1b[2J", "\\x{c3}\\x1b[2J");
}

/* What is shown of a term can be read again, and is the same then. */
static void
check_again(const char *written, const char *shown)
{
  const char *at;
  ei_x_buff term;
  ei_x_buff again;
  struct text text = { .bytes = NULL };
  struct holt_etf_reader reader;
  CU_ASSERT_EQUAL_FATAL(ei_x_new(&term), 0);
  CU_ASSERT_EQUAL_FATAL(ei_x_new(&again), 0);
  CU_ASSERT_PTR_NULL(syntax_read(written, SYNTAX_ERLANG, &term, &at));
  holt_etf_init(&reader, (const uint8_t *)term.buff, (size_t)term.index);
  CU_ASSERT(syntax_show(&reader, SYNTAX_ERLANG, &text));
  CU_ASSERT_STRING_EQUAL(text.bytes, shown);
  CU_ASSERT_PTR_NULL(syntax_read(text.bytes, SYNTAX_ERLANG, &again, &at));
  CU_ASSERT(term.index == again.index &&
            memcmp(term.buff, again.buff, (size_t)term.index) == 0);
  text_deinit(&text);
  (void)ei_x_free(&term);
  (void)ei_x_free(&again);
}

static void
hidden_characters_are_shown(void)
{
  check_again("'a\\x{9b}b'", "'a\\x{9b}b'");
  check_again("<<\"a\\x{202e}b\"/utf8>>", "<<\"a\\x{202e}b\"/utf8>>");
  check_again("<<\"\\e[2J\">>", "<<27,91,50,74>>");
  check_again("{\"a\\\"b\", 'c\\'d', [1 | x]}", "{\"a\\\"b\",'c\\'d',[1|x]}");
}

/* Returns false if the text is not a term. */
static bool
translate(const char *text, enum syntax from, enum syntax to, struct text *out)
{
  const char *at;
  ei_x_buff term;
  struct holt_etf_reader reader;
  CU_ASSERT_EQUAL_FATAL(ei_x_new(&term), 0);
  const bool ok = syntax_read(text, from, &term, &at) == NULL;
  CU_ASSERT(at >= text && at <= text + strlen(text));
  holt_etf_init(&reader, (const uint8_t *)term.buff, (size_t)term.index);
  CU_ASSERT(!ok || (syntax_show(&reader, to, out) && reader.at == reader.end));
  (void)ei_x_free(&term);
  return ok;
}

static bool
check_translation(const char *text, enum syntax syntax)
{
  struct text erlang = { .bytes = NULL };
  struct text elixir = { .bytes = NULL };
  struct text again = { .bytes = NULL };
  const bool valid = translate(text, syntax, SYNTAX_ERLANG, &erlang);
  CU_ASSERT(!valid ||
            (translate(erlang.bytes, SYNTAX_ERLANG, SYNTAX_ELIXIR, &elixir) &&
             translate(elixir.bytes, SYNTAX_ELIXIR, SYNTAX_ERLANG, &again) &&
             text_compare(&erlang, &again) == 0));
  text_deinit(&erlang);
  text_deinit(&elixir);
  text_deinit(&again);
  return valid;
}

/* Replaces each byte of a term with every other, including the terminator. */
static void
mistyped_terms_are_refused_or_survive_translation(void)
{
  static const char *const terms[] = {
    "{:a?, \"b\\u00e9\\xff\", c: [?d, 0x1F | ~c\"#e\"]}",
    "%A.B{a: %{\"b\": -1.5, :\"\" => <<1::size(2)>>}}",
    "#{'Elixir.A' => [{a, $b}], <<\"c\"/utf8, 1:2>> => \"\\x{9b}\"}",
  };
  for (size_t i = 0; i < sizeof terms / sizeof terms[0]; i++) {
    CU_ASSERT(check_translation(terms[i], SYNTAX_ERLANG));
    for (size_t n = 0; n < strlen(terms[i]) * 256; n++) {
      struct text text = { .bytes = NULL };
      text_puts(&text, terms[i]);
      text.bytes[n / 256] = (char)(n % 256);
      (void)check_translation(text.bytes, SYNTAX_ERLANG);
      (void)check_translation(text.bytes, SYNTAX_ELIXIR);
      text_deinit(&text);
    }
  }
}

/* NULL: the text has no bare word. */
static void
check_respelling(const char *text, const char *strings, const char *atoms)
{
  struct respelling as = { .strings = { .bytes = NULL } };
  ei_x_buff scratch;
  CU_ASSERT_EQUAL_FATAL(ei_x_new(&scratch), 0);
  const bool is_bare = syntax_respell(text, &scratch, &as);
  CU_ASSERT_EQUAL(is_bare, strings != NULL);
  if (is_bare && strings != NULL) {
    CU_ASSERT_STRING_EQUAL(as.strings.bytes, strings);
    CU_ASSERT_STRING_EQUAL(as.atoms.bytes, atoms);
  }
  text_deinit(&as.strings);
  text_deinit(&as.atoms);
  (void)ei_x_free(&scratch);
}

static void
bare_words_are_respelled(void)
{
  check_respelling("anna", "\"anna\"", ":anna");
  check_respelling("nils", "\"nils\"", ":nils");
  check_respelling("{:a, b, [c: d]}", "{:a, \"b\", [c: \"d\"]}",
                   "{:a, :b, [c: :d]}");
  check_respelling("%{a => [1 | b?]}", "%{\"a\" => [1 | \"b?\"]}",
                   "%{:a => [1 | :b?]}");
  check_respelling("{true, false, nil, :a, \"b c\", 'd', ?e, F, g: 0xa}", NULL,
                   NULL);
}

void test_syntax_suite(void);

void
test_syntax_suite(void)
{
  CU_pSuite suite = CU_add_suite("syntax", NULL, NULL);
  CU_ADD_TEST(suite, names_do_not_steer);
  CU_ADD_TEST(suite, mistyped_terms_are_refused_or_survive_translation);
  CU_ADD_TEST(suite, hidden_characters_are_shown);
  CU_ADD_TEST(suite, bare_words_are_respelled);
}
