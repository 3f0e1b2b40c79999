/* SPDX-License-Identifier: Apache-2.0 */
/* Three replicas of the map: causal deltas, and repair by chunked snapshots.
 *
 * Spin explores every order of N puts and deletes on KEYS keys, by any replica.
 * A live writer's deltas arrive in any order, or are overtaken by a snapshot.
 * A transfer takes one chunk per dot, and a merge one step per key, with writes
 * in between.  At most TROUBLES times a replica dies or a transfer is abandoned.
 *
 * A set of dots is a byte, with a bit for each write.  A delta names its whole
 * causal past, for which the code has the frontier.  One transfer runs at a
 * time, but merges overlap.  Anchors, sibling limits, statuses, windows and
 * retransmission are left out. */

#ifndef FAULT
#define FAULT 0
#endif
#ifndef N
#define N 3 /* At most 3. */
#endif
#ifndef KEYS
#define KEYS 1
#endif
#ifndef TROUBLES
#define TROUBLES 1
#endif

/* Faults, as in mutant.h where the name is the same. */
#define CONTEXT_IGNORED (FAULT == 1)
#define REMOVE_WINS (FAULT == 2)
#define NOT_CAUSAL (FAULT == 3)
#define HALF_MERGED (FAULT == 4)
#define NOT_DOOMED (FAULT == 5)
#define UNPINNED (FAULT == 6)
#define FUZZY_CONTEXT (FAULT == 7)
#define REMOVALS_FIRST (FAULT == 8)
#define SERVED_MERGING (FAULT == 9)
#define HEADS_LOST (FAULT == 10)
#define OWN_DOTS_ONLY (FAULT == 11) /* A dead writer's dots are not pulled. */

/* Always 0.  tools/model reports the name in a failed assertion. */
hidden byte no_resurrection, never_missing, add_wins, convergence;
#define CHECK(name, condition) assert((condition) || name)

#define BIT(n) (1 << (n))
#define LESS(set, others) ((set) & (255 - (others)))
#define LOWEST(set) LESS(set, (set) - 1)

/* The history. */
byte written;
byte puts;
byte of_key[2];
byte of_writer[3];
byte depends[N];
byte removes[N];
byte troubles = TROUBLES;

/* The replicas. */
bit dead[3];
byte live[3];
byte context[3];
byte merging[3]; /* The context of the snapshot being merged, or 0. */
byte staged[3];
byte doomed[3];
byte shown[3]; /* For the checks: every dot that has been live. */

/* The transfer. */
byte sender;
byte receiver;
byte opened; /* The sender's context when it began; 0: none is running. */
byte unread;
byte pinned;
byte received_context;
byte received_live;

hidden byte i, dots, next, removed;

inline check(r) {
  for (i : 0 .. KEYS - 1) {
    CHECK(never_missing, (live[r] & of_key[i]) || !(shown[r] & of_key[i]) ||
                         LESS(of_key[i], puts))
  }
  removed = 0;
  for (i : 0 .. N - 1) {
    removed = removed | ((context[r] & BIT(i)) -> removes[i] : 0)
  }
  CHECK(no_resurrection, !(live[r] & removed));
  CHECK(add_wins, merging[r] || live[r] == LESS(context[r] & puts, removed))
}

/* update.c, and the pins of snapshot.c */
inline update(r, additions, removals) {
  next = LESS(live[r], removals) | (additions);
  CHECK(no_resurrection, !(LESS(next, live[r]) & shown[r]));
  pinned = pinned |
           (r == sender && !UNPINNED -> LESS(live[r], next) & unread : 0);
  live[r] = next;
  shown[r] = shown[r] | next;
  doomed[r] = doomed[r] & next;
  check(r)
}

/* Replicas and keys are symmetric, so they are first written in order. */
#define MAY_WRITE(r, k) (written < N && k < KEYS && !dead[r] && \
  (r == 0 || of_writer[(r + 2) % 3]) && (k == 0 || written > 0))

inline write(r, k, is_put) {
  dots = BIT(written);
  depends[written] = context[r] | (HEADS_LOST -> 0 : merging[r]);
  removes[written] = live[r] & of_key[k];
  of_key[k] = of_key[k] | dots;
  of_writer[r] = of_writer[r] | dots;
  puts = puts | (is_put -> dots : 0);
  context[r] = context[r] | dots;
  written++;
  update(r, dots & puts, of_key[k])
}

/* inbox.c */
#define STREAMED(w) (dead[w] -> 0 : of_writer[w])
#define MAY_APPLY(r, d) (d < written && !dead[r] && !merging[r] && \
  LESS(BIT(d) & (STREAMED(0) | STREAMED(1) | STREAMED(2)), context[r]) && \
  (NOT_CAUSAL || !LESS(depends[d % N], context[r])))

inline apply(r, d) {
  context[r] = context[r] | BIT(d);
  dots = (REMOVE_WINS -> of_key[!(of_key[0] & BIT(d))] : removes[d % N]);
  update(r, BIT(d) & puts, dots)
}

/* pull.c, push.c */
#define MAY_PULL(r, s) (!opened && !dead[r] && !dead[s] && !merging[r] && \
  (!merging[s] || SERVED_MERGING) && \
  LESS((OWN_DOTS_ONLY -> of_writer[s] : context[s]), context[r]))

inline pull(r, s) {
  receiver = r;
  sender = s;
  opened = context[s];
  unread = opened
}

/* snapshot.c */
inline chunk() {
  dots = LOWEST(unread);
  received_context = received_context | dots;
  received_live = received_live | (dots & (live[sender] | pinned));
  pinned = LESS(pinned, dots);
  unread = LESS(unread, dots)
}

/* merge.c */
inline end_transfer(merges) {
  if
  :: merges ->
     dots = (FUZZY_CONTEXT -> context[sender] : received_context);
     merging[receiver] = dots;
     staged[receiver] = LESS(received_live,
       (CONTEXT_IGNORED -> live[receiver] : context[receiver]));
     doomed[receiver] =
       (NOT_DOOMED -> 0 : live[receiver] & LESS(dots, received_live))
  :: else
  fi;
  sender = 0; receiver = 0; opened = 0; unread = 0; pinned = 0;
  received_context = 0; received_live = 0
}

#define MARKED(r) (staged[r] | doomed[r])

inline join(r, k) {
  dots = (REMOVALS_FIRST && doomed[r] -> 0 : staged[r] & of_key[k]);
  staged[r] = LESS(staged[r], dots);
  update(r, dots, doomed[r] & of_key[k])
}

inline advance(r) {
  context[r] = context[r] | merging[r];
  merging[r] = 0;
  check(r)
}

inline die(r) {
  troubles--;
  if
  :: opened && (r == sender || r == receiver) -> end_transfer(HALF_MERGED)
  :: else
  fi;
  dead[r] = 1;
  live[r] = 0; context[r] = 0; shown[r] = 0;
  merging[r] = 0; staged[r] = 0; doomed[r] = 0
}

#define KEY_STEPS(r, k) \
  :: d_step { MAY_WRITE(r, k) -> write(r, k, 1) } \
  :: d_step { MAY_WRITE(r, k) && (live[r] & of_key[k]) -> write(r, k, 0) } \
  :: d_step { MARKED(r) & of_key[k] -> join(r, k) }

#define NEXT(n) ((_pid + n) % 3)

active [3] proctype replica() {
end:
  do
  KEY_STEPS(_pid, 0)
  KEY_STEPS(_pid, 1)
  :: d_step { MAY_APPLY(_pid, 0) -> apply(_pid, 0) }
  :: d_step { MAY_APPLY(_pid, 1) -> apply(_pid, 1) }
  :: d_step { MAY_APPLY(_pid, 2) -> apply(_pid, 2) }
  :: d_step { MAY_PULL(_pid, NEXT(1)) -> pull(_pid, NEXT(1)) }
  :: d_step { MAY_PULL(_pid, NEXT(2)) -> pull(_pid, NEXT(2)) }
  :: d_step { merging[_pid] && !MARKED(_pid) -> advance(_pid) }
  :: d_step { troubles > 0 && !dead[_pid] -> die(_pid) }
  od
}

#define AGREE(r, s) \
  (dead[r] || dead[s] || (live[r] == live[s] && context[r] == context[s]))

active proctype network() {
  do
  :: d_step { unread -> chunk() }
  :: d_step { opened && !unread -> end_transfer(1) }
  :: d_step { opened && troubles > 0 -> troubles--; end_transfer(0) }
  :: d_step { written == N && troubles > 0 -> troubles = 0 }
  :: timeout -> break
  od;
  CHECK(convergence, AGREE(0, 1) && AGREE(1, 2) && AGREE(0, 2))
}
