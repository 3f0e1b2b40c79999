/* SPDX-License-Identifier: Apache-2.0 */
/* The frames between holtd and its client library: docs/reference/socket.md.
 *
 *     length:u32  type:u8  id:u32  terms, without version bytes */
#ifndef HOLT_SOCKET_PROTOCOL_H
#define HOLT_SOCKET_PROTOCOL_H

#include <stddef.h>
#include <stdint.h>

#define SOCKET_VERSION 1u

/* It grows with each new request.  A daemon closes the connection after a
 * request that it does not know. */
#define SOCKET_REVISION 3u

/* The async calls that a program may have open. */
#define SOCKET_ASYNC_CALLS_MAX 16384u

/* Of a request, without its length. */
#define SOCKET_FRAME_BYTES_MAX ((size_t)16 << 20)

/* Of the text of an error or a bye. */
#define SOCKET_TEXT_BYTES_MAX 512u

#define SOCKET_LENGTH_BYTES 4u
#define SOCKET_HEAD_BYTES 9u /* Length, type and id. */

enum socket_op {
  SOCKET_HELLO = 1,
  SOCKET_REGISTER,
  SOCKET_UNREGISTER,
  SOCKET_WHEREIS,
  SOCKET_JOIN,
  SOCKET_LEAVE,
  SOCKET_PUBLISH,
  SOCKET_SEND,
  SOCKET_CALL,
  SOCKET_MONITOR,
  SOCKET_CANCEL,
  SOCKET_REPLY,
  SOCKET_CLOSE,
  SOCKET_ENTITY,
  SOCKET_GET,
  SOCKET_ENTRIES,
  SOCKET_MEMBERS,
  SOCKET_WATCH_NAME,
  SOCKET_WATCH_GROUP,
  SOCKET_STANDBY,
  SOCKET_TIMED_CALL,
  SOCKET_NEXT_HOLDER,
  SOCKET_ASYNC_CALL,
  SOCKET_LOOKUP,
  SOCKET_SET_VALUE
};

#define SOCKET_OP_MAX SOCKET_SET_VALUE

/* The flags of SOCKET_ENTITY.  The first two are those of holt/client.h. */
#define SOCKET_RETRY 1u
#define SOCKET_CONFIRM 2u
#define SOCKET_CAST 4u
#define SOCKET_REPEAT 8u /* An earlier attempt may have reached the entity. */
#define SOCKET_FLAGS 15u

enum socket_event {
  SOCKET_RESULT = 1,
  SOCKET_MESSAGE,
  SOCKET_DOWN,
  SOCKET_EXIT,
  SOCKET_CONFLICT,
  SOCKET_BYE,
  SOCKET_HOLDER,
  SOCKET_JOINED,
  SOCKET_LEFT,
  SOCKET_RESYNC,
  SOCKET_PROMOTED,
  SOCKET_DEMOTED,
  SOCKET_ENDED
};

/* The negated values are the error codes of holt/client.h. */
enum socket_status {
  SOCKET_OK,
  SOCKET_BADARG,
  SOCKET_NO_INSTANCE,
  SOCKET_NOT_READY,
  SOCKET_NOT_FOUND,
  SOCKET_TAKEN,
  SOCKET_NO_QUORUM,
  SOCKET_NO_CONNECTION,
  SOCKET_BUSY,
  SOCKET_EXITED,
  SOCKET_NO_MEMORY,
  SOCKET_TIMEOUT,
  SOCKET_OUTCOME_UNKNOWN = 14
};

static inline uint32_t
socket_read_u32(const uint8_t *at)
{
  return (uint32_t)at[0] << 24 | (uint32_t)at[1] << 16 | (uint32_t)at[2] << 8 |
         at[3];
}

static inline void
socket_write_u32(uint8_t *at, uint32_t value)
{
  for (unsigned i = 0; i < 4; i++) {
    at[i] = (uint8_t)(value >> (24 - 8 * i));
  }
}

/* Writes the head of a frame whose terms have terms_size bytes. */
static inline void
socket_write_head(uint8_t *at, unsigned type, uint32_t id, size_t terms_size)
{
  socket_write_u32(
    at, (uint32_t)(SOCKET_HEAD_BYTES - SOCKET_LENGTH_BYTES + terms_size));
  at[SOCKET_LENGTH_BYTES] = (uint8_t)type;
  socket_write_u32(at + SOCKET_LENGTH_BYTES + 1, id);
}

#endif /* HOLT_SOCKET_PROTOCOL_H */
