/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_detector.h"

#include <holt/detector.h>

#include <string.h>

#include "nif_atoms.h"
#include "nif_call.h"
#include "nif_instance.h"
#include "nif_term.h"

static bool
struct_of(ErlNifEnv *env, ERL_NIF_TERM term, void *out, size_t size)
{
  ErlNifBinary binary;
  if (enif_inspect_binary(env, term, &binary) == 0 || binary.size != size) {
    return false;
  }
  memcpy(out, binary.data, size);
  return true;
}

/* The first two arguments of the functions on contacts. */
struct pair {
  struct holt_detector detector;
  struct holt_contact contact;
};

static bool
pair_of(ErlNifEnv *env, const ERL_NIF_TERM argv[], struct pair *pair)
{
  return struct_of(env, argv[0], &pair->detector, sizeof pair->detector) &&
         struct_of(env, argv[1], &pair->contact, sizeof pair->contact);
}

/* detector(SilenceMs) -> Detector. */
ERL_NIF_TERM
nif_detector(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  ErlNifUInt64 silence_ms;
  if (enif_get_uint64(env, argv[0], &silence_ms) == 0) {
    return enif_make_badarg(env);
  }
  struct holt_detector detector;
  holt_detector_init(&detector, silence_ms, nif_now(env).mono_ms);
  return nif_binary(env, (const uint8_t *)&detector, sizeof detector);
}

/* detector_tick(Detector) -> {IsBeatDue, Detector}. */
ERL_NIF_TERM
nif_detector_tick(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  struct holt_detector detector;
  if (!struct_of(env, argv[0], &detector, sizeof detector)) {
    return enif_make_badarg(env);
  }
  const bool beat = holt_detector_tick(&detector, nif_now(env).mono_ms);
  return enif_make_tuple2(
    env, nif_boolean(beat),
    nif_binary(env, (const uint8_t *)&detector, sizeof detector));
}

/* detector_sleep(Detector, AnyOverdue) -> {Ms, Detector}. */
ERL_NIF_TERM
nif_detector_sleep(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  struct holt_detector detector;
  if (!struct_of(env, argv[0], &detector, sizeof detector)) {
    return enif_make_badarg(env);
  }
  const uint64_t sleep_ms =
    holt_detector_sleep(&detector, argv[1] == nif_atoms.is_true);
  return enif_make_tuple2(
    env, enif_make_uint64(env, sleep_ms),
    nif_binary(env, (const uint8_t *)&detector, sizeof detector));
}

/* contact(Detector, TheirSilenceMs) -> Contact, of a node that is alive now.
 * TheirSilenceMs comes from its heartbeat, and is 0 without one. */
ERL_NIF_TERM
nif_contact(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  struct holt_detector detector;
  ErlNifUInt64 silence_ms;
  if (!struct_of(env, argv[0], &detector, sizeof detector) ||
      enif_get_uint64(env, argv[1], &silence_ms) == 0) {
    return enif_make_badarg(env);
  }
  struct holt_contact contact;
  if (silence_ms == 0) {
    holt_detector_watch(&detector, &contact, nif_now(env).mono_ms);
  } else {
    holt_detector_heard(&detector, &contact, silence_ms, nif_now(env).mono_ms);
  }
  return nif_binary(env, (const uint8_t *)&contact, sizeof contact);
}

/* contact_overdue(Detector, Contact) -> boolean(). */
ERL_NIF_TERM
nif_contact_overdue(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  struct pair pair;
  return pair_of(env, argv, &pair) ? nif_boolean(holt_detector_is_overdue(
                                       &pair.detector, &pair.contact))
                                   : enif_make_badarg(env);
}

/* contact_traffic(Detector, Contact, Traffic) ->
 *     {State, IsPingDue, Contact}. */
ERL_NIF_TERM
nif_contact_traffic(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  static const char *const states[] = { [HOLT_CONTACT_ALIVE] = "alive",
                                        [HOLT_CONTACT_SUSPECT] = "suspect",
                                        [HOLT_CONTACT_SILENT] = "silent" };
  (void)argc;
  struct pair pair;
  ErlNifUInt64 traffic;
  if (!pair_of(env, argv, &pair) ||
      (unsigned)holt_contact_state(&pair.contact) > HOLT_CONTACT_SILENT ||
      enif_get_uint64(env, argv[2], &traffic) == 0) {
    return enif_make_badarg(env);
  }
  const bool ping =
    holt_detector_traffic(&pair.detector, &pair.contact, traffic);
  return enif_make_tuple3(
    env, enif_make_atom(env, states[holt_contact_state(&pair.contact)]),
    nif_boolean(ping),
    nif_binary(env, (const uint8_t *)&pair.contact, sizeof pair.contact));
}

/* contact_lag(Detector, Contact, CloseMs) -> Ms. */
ERL_NIF_TERM
nif_contact_lag(ErlNifEnv *env, int argc, const ERL_NIF_TERM argv[])
{
  (void)argc;
  struct pair pair;
  ErlNifUInt64 close_ms;
  if (!pair_of(env, argv, &pair) ||
      enif_get_uint64(env, argv[2], &close_ms) == 0) {
    return enif_make_badarg(env);
  }
  return enif_make_uint64(
    env, holt_detector_lag_ms(&pair.detector, &pair.contact, close_ms));
}
