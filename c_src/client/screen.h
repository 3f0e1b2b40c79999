/* SPDX-License-Identifier: Apache-2.0 */
/* Screen: a terminal that is drawn on anew and anew, and given back as it was.
 *
 *     screen_enter();
 *     screen_draw(&text);
 *     while (screen_wait(socket, until_ms) != SCREEN_QUIT) ...
 *     screen_leave();
 *
 * It draws on the alternate screen, with what every terminal of today
 * understands.  However the program ends, by a signal, too, the terminal is
 * restored first; and when it is stopped (^Z), until it goes on.  Signals are
 * taken only in screen_wait().
 *
 * Threads: none; there is one terminal.
 */
#ifndef HOLT_CLIENT_SCREEN_H
#define HOLT_CLIENT_SCREEN_H

#include <stddef.h>
#include <stdint.h>

#include "syntax.h"

enum screen_event {
  SCREEN_TIME,   /* It is so late. */
  SCREEN_SOCKET, /* There is something to be read. */
  SCREEN_SIZE,   /* It may have another size: draw again. */
  SCREEN_UP,     /* Keys. */
  SCREEN_DOWN,
  SCREEN_PAGE_UP,
  SCREEN_PAGE_DOWN,
  SCREEN_QUIT
};

/* Whether standard output is a terminal that can do it. */
bool screen_is_there(void);

void screen_enter(void);

/* Harmless when it was not entered. */
void screen_leave(void);

void screen_size(size_t *rows, size_t *columns);

/* Replace what is shown by these lines, which end in \n but for the last. */
void screen_draw(const struct text *lines);

/* Wait for the first of these; socket is -1 for none, until_ms of
 * ask_now_ms(). */
enum screen_event screen_wait(int socket, uint64_t until_ms);

#endif /* HOLT_CLIENT_SCREEN_H */
