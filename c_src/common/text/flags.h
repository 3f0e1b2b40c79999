/* SPDX-License-Identifier: Apache-2.0 */
/* Reads command-line flags without ever printing a secret. */
#ifndef HOLT_TEXT_FLAGS_H
#define HOLT_TEXT_FLAGS_H

#include <getopt.h>

/* Works like getopt_long() for flags whose `val` is above 255.  Returns '?'
 * after reporting an error. */
int flags_next(const char *program, int argc, char **argv,
               const struct option *flags);

#endif /* HOLT_TEXT_FLAGS_H */
