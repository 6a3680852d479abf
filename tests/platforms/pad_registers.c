/* Lets User-mode Linux before 6.13 run on processors with AMX.
 *
 * It saves only as many bytes of a process's vector registers as older processors have, but the
 * host accepts them back only in full. The missing part belongs to AMX, which no guest can use. */

#define _GNU_SOURCE
#include <cpuid.h>
#include <dlfcn.h>
#include <elf.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/uio.h>

/* The guest's kernel has a single thread, and small stacks. */
static char padded[1 << 16];
static unsigned full_size;
static long (*real_ptrace)(int, int, void *, void *);

__attribute__((constructor)) static void set_up(void) {
    unsigned unused;
    __get_cpuid_count(0xD, 0, &unused, &full_size, &unused, &unused);
    real_ptrace = dlsym(RTLD_NEXT, "ptrace");
}

long ptrace(int request, int pid, void *address, void *data) {
    struct iovec *given = data, full = {padded, full_size};
    if (request != PTRACE_SETREGSET || (long)address != NT_X86_XSTATE || given->iov_len >= full_size)
        return real_ptrace(request, pid, address, data);
    memcpy(padded, given->iov_base, given->iov_len);
    return real_ptrace(request, pid, address, &full);
}
