/* The library of simulated_disk.py, for LD_PRELOAD. It sees the syncs of Python, SQLite and RocksDB alike.

   A sync of something below $DISK_ROOT stores its present state in $DISK_STATE: a file's bytes, or a folder's entries.
   The name of that copy is the inode with its time of birth, because a file system reuses inodes. */
#define _GNU_SOURCE
#include <dirent.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static void reset_lock(void) { pthread_mutex_init(&lock, NULL); }

__attribute__((constructor)) static void start(void) { pthread_atfork(NULL, NULL, reset_lock); }

static char *locate(char *path, const char *name) {
  snprintf(path, PATH_MAX, "%s/%s", getenv("DISK_STATE"), name);
  return path;
}

/* A rule is a symbolic link whose target is a pattern, so that it appears in one step. */
static int matches(const char *rule, const char *name) {
  char path[PATH_MAX], pattern[PATH_MAX] = "";
  return readlink(locate(path, rule), pattern, sizeof pattern - 1) > 0 && fnmatch(pattern, name, 0) == 0;
}

static void stall(const char *name) {
  char path[PATH_MAX];
  if (matches("stall", name)) mkdir(locate(path, "stalled"), 0700);
  while (matches("stall", name)) usleep(10000);
}

static int identify(int folder, const char *name, char *key) {
  struct statx status;
  if (statx(folder, name, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW, STATX_BASIC_STATS | STATX_BTIME, &status)) return 0;
  char kind = S_ISDIR(status.stx_mode) ? 'd' : 'f';
  return sprintf(key, "%c%llu-%lld-%u", kind, status.stx_ino, status.stx_btime.tv_sec, status.stx_btime.tv_nsec);
}

static void list_entries(const char *link, int output) {
  char key[100];
  DIR *folder = opendir(link);
  for (struct dirent *entry; (entry = readdir(folder));) {
    int is_own = strcmp(entry->d_name, ".") && strcmp(entry->d_name, "..");
    if (is_own && identify(dirfd(folder), entry->d_name, key)) dprintf(output, "%s %s\n", key, entry->d_name);
  }
  closedir(folder);
}

static void copy_bytes(int fd, const char *link, int output) {
  char block[16384];
  /* Closing a second descriptor would release SQLite's locks. */
  int input = (fcntl(fd, F_GETFL) & O_ACCMODE) == O_WRONLY ? open(link, O_RDONLY) : fd;
  for (ssize_t size, at = 0; (size = pread(input, block, sizeof block, at)) > 0; at += size) write(output, block, size);
  if (input != fd) close(input);
}

int fsync(int fd) {
  char link[64], key[100], name[PATH_MAX] = "", draft[PATH_MAX], path[PATH_MAX];
  const char *root = getenv("DISK_ROOT");
  sprintf(link, "/proc/self/fd/%d", fd);
  readlink(link, name, sizeof name - 1);
  if (strncmp(name, root, strlen(root)) || !identify(fd, "", key)) return 0;
  if (matches("kill", name) && unlink(locate(path, "kill")) == 0) kill(getpid(), SIGKILL);
  stall(name);
  pthread_mutex_lock(&lock);
  int output = mkostemp(locate(draft, "draft-XXXXXX"), O_CLOEXEC);
  key[0] == 'd' ? list_entries(link, output) : copy_bytes(fd, link, output);
  close(output);
  rename(draft, locate(path, strcmp(name, root) ? key : "root"));
  pthread_mutex_unlock(&lock);
  return 0;
}

int fdatasync(int fd) { return fsync(fd); }

ssize_t write(int fd, const void *data, size_t size) {
  if (fd == STDERR_FILENO) stall("stderr");
  return syscall(SYS_write, fd, data, size);
}
