/* SPDX-License-Identifier: Apache-2.0 */
#include "snapshot/disk.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <md5.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "snapshot/format.h"

#define LOCK_FILE "holtd.lock"
#define TEMPORARY_FILE "holtd.tmp"
#define STEM_BYTES_MAX 100u

/* Makes a new directory survive a power failure. */
static void
flush_parent(int directory)
{
  const int parent = openat(directory, "..", O_RDONLY | O_CLOEXEC);
  if (parent >= 0) {
    (void)fsync(parent);
    (void)close(parent);
  }
}

int
disk_open(struct disk *disk, const char *path)
{
  *disk = (struct disk){ -1, -1, -1, EVP_MD_CTX_new() };
  const bool created = mkdir(path, 0700) == 0;
  if (!created && errno != EEXIST) {
    return errno;
  }
  disk->directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (disk->directory < 0 || access(path, W_OK) != 0) {
    return errno;
  }
  if (created) {
    flush_parent(disk->directory);
  }
  disk->lock = openat(disk->directory, LOCK_FILE,
                      O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
  if (disk->lock < 0 || flock(disk->lock, LOCK_EX | LOCK_NB) != 0) {
    return errno;
  }
  (void)unlinkat(disk->directory, TEMPORARY_FILE, 0);
  return disk->hash != NULL ? 0 : ENOMEM;
}

void
disk_close(struct disk *disk)
{
  disk_discard(disk);
  if (disk->lock >= 0) {
    (void)close(disk->lock);
  }
  if (disk->directory >= 0) {
    (void)close(disk->directory);
  }
  EVP_MD_CTX_free(disk->hash);
}

int
disk_follow(struct disk *disk, const char *path)
{
  struct stat named;
  struct stat opened;
  if (stat(path, &named) == 0 && fstat(disk->directory, &opened) == 0 &&
      named.st_dev == opened.st_dev && named.st_ino == opened.st_ino) {
    return 0;
  }
  struct disk fresh;
  const int error = disk_open(&fresh, path);
  disk_close(error == 0 ? disk : &fresh);
  if (error == 0) {
    *disk = fresh;
  }
  return error;
}

uint64_t
disk_stamp(const struct disk *disk, const char *name)
{
  const uint64_t prime = UINT64_C(0x100000001b3);
  struct stat status;
  if (fstatat(disk->directory, name, &status, 0) != 0) {
    return 0;
  }
  uint64_t stamp = (uint64_t)status.st_ino * prime + (uint64_t)status.st_size;
  stamp = stamp * prime + (uint64_t)status.st_mtim.tv_sec;
  return (stamp * prime + (uint64_t)status.st_mtim.tv_nsec) << 1 | 1u;
}

void
disk_file_name(char name[DISK_NAME_BYTES], const char *instance)
{
  char stem[STEM_BYTES_MAX + 1] = "";
  for (size_t i = 0; i < STEM_BYTES_MAX && instance[i] != '\0'; i++) {
    const bool safe = isalnum((unsigned char)instance[i]) != 0 ||
                      (i > 0 && strchr(".-", instance[i]) != NULL);
    stem[i] = (char)(safe ? instance[i] : '_');
  }
  char suffix[1 + MD5_DIGEST_STRING_LENGTH] = "";
  if (strcmp(stem, instance) != 0) {
    suffix[0] = '~';
    (void)MD5Data((const uint8_t *)instance, strlen(instance), suffix + 1);
  }
  (void)snprintf(name, DISK_NAME_BYTES, "%s%s.snapshot", stem, suffix);
}

int
disk_read(const struct disk *disk, const char *name, FILE **file)
{
  const int fd =
    openat(disk->directory, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (fd < 0) {
    return errno;
  }
  *file = fdopen(fd, "rb");
  if (*file == NULL) {
    (void)close(fd);
    return ENOMEM;
  }
  return 0;
}

static int
write_all(int fd, struct term_slice bytes)
{
  size_t done = 0;
  while (done < bytes.size) {
    const ssize_t size = write(fd, bytes.bytes + done, bytes.size - done);
    if (size < 0 && errno != EINTR) {
      return errno;
    }
    done += size > 0 ? (size_t)size : 0;
  }
  return 0;
}

int
disk_append(struct disk *disk, struct term_slice bytes)
{
  if (disk->temporary < 0) {
    disk->temporary =
      openat(disk->directory, TEMPORARY_FILE,
             O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (disk->temporary < 0) {
      return errno;
    }
    if (EVP_DigestInit_ex(disk->hash, EVP_sha256(), NULL) != 1) {
      return ENOMEM;
    }
  }
  return EVP_DigestUpdate(disk->hash, bytes.bytes, bytes.size) == 1
           ? write_all(disk->temporary, bytes)
           : ENOMEM;
}

int
disk_commit(struct disk *disk, const char *name, uint64_t *stamp)
{
  uint8_t sum[SNAPSHOT_CHECKSUM_BYTES];
  const int error = EVP_DigestFinal_ex(disk->hash, sum, NULL) == 1
                      ? write_all(disk->temporary, term_slice(sum, sizeof sum))
                      : ENOMEM;
  if (error != 0) {
    return error;
  }
  if (fsync(disk->temporary) != 0) {
    return errno;
  }
  *stamp = disk_stamp(disk, TEMPORARY_FILE);
  if (renameat(disk->directory, TEMPORARY_FILE, disk->directory, name) != 0) {
    return errno;
  }
  (void)close(disk->temporary);
  disk->temporary = -1;
  /* EINVAL: the file system cannot flush directories. */
  return fsync(disk->directory) == 0 || errno == EINVAL ? 0 : errno;
}

void
disk_discard(struct disk *disk)
{
  if (disk->temporary >= 0) {
    (void)unlinkat(disk->directory, TEMPORARY_FILE, 0);
    (void)close(disk->temporary);
    disk->temporary = -1;
  }
}
