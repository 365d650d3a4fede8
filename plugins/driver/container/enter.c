// Only a process with a single thread can create or join a user namespace, so this runs before Go's runtime.
// See enter.go for the arguments.
#define _GNU_SOURCE
#include <errno.h>
#include <linux/capability.h>
#include <linux/securebits.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { USER_NAMESPACE = 3, MOUNT_NAMESPACE = 4 };

#define BIT(name) (1u << CAP_##name)

// Docker's default set. Without SYS_PTRACE, hidepid would hide the container's other users from its root.
static const unsigned root_capabilities = BIT(CHOWN) | BIT(DAC_OVERRIDE) | BIT(FOWNER) | BIT(FSETID) | BIT(KILL) |
	BIT(SETGID) | BIT(SETUID) | BIT(SETPCAP) | BIT(NET_BIND_SERVICE) | BIT(NET_RAW) | BIT(SYS_CHROOT) | BIT(MKNOD) |
	BIT(AUDIT_WRITE) | BIT(SETFCAP) | BIT(SYS_PTRACE);

// The exit codes are Docker's.
static void check(long result, const char *what) {
	if (result < 0) {
		fprintf(stderr, "%s: %m\n", what);
		_exit(125);
	}
}

// Keeps the capabilities on the host, which end in the user namespace.
static void become(const char *user, const char *group) {
	unsigned long uid = strtoul(user, NULL, 10), gid = strtoul(group, NULL, 10);
	check(prctl(PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, 0, 0, 0), "keep capabilities");
	check(setresgid(gid, gid, gid), "change the group");
	check(setresuid(uid, uid, uid), "change the user");
}

static void join_user_namespace(const char *user, const char *group) {
	pid_t keeper = getppid();
	become(user, group);
	check(setns(USER_NAMESPACE, CLONE_NEWUSER), "join the user namespace");
	close(USER_NAMESPACE);
	// A change of credentials resets both.
	check(prctl(PR_SET_DUMPABLE, 0, 0, 0, 0), "forbid tracing");
	check(prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0), "follow the keeper");
	if (getppid() != keeper) {
		_exit(125);
	}
}

static void limit_capabilities(int host_user) {
	unsigned ambient = host_user ? BIT(DAC_OVERRIDE) | BIT(FOWNER) : 0;
	unsigned bounding = host_user ? ambient : root_capabilities;
	for (int c = 0; prctl(PR_CAPBSET_READ, c, 0, 0, 0) >= 0; c++) {
		if (c >= 32 || !(bounding >> c & 1)) {
			check(prctl(PR_CAPBSET_DROP, c, 0, 0, 0), "drop a capability");
		}
	}
	if (host_user) {
		check(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), "set no_new_privs");
		check(prctl(PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, 0, 0, 0), "apply capabilities to access(2)");
	}
	unsigned held = getuid() == 0 ? bounding : ambient;
	struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
	struct __user_cap_data_struct sets[2] = {{.effective = held, .permitted = held, .inheritable = ambient}};
	check(syscall(SYS_capset, &header, sets), "set capabilities");
	for (int c = 0; c < 32; c++) {
		if (ambient >> c & 1) {
			check(prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, c, 0, 0), "keep a capability");
		}
	}
}

static void execute(char **argv) {
	for (char **variable = environ; *variable; variable++) {
		++*variable; // removes envPrefix
	}
	execvp(argv[0], argv);
	int missing = errno == ENOENT;
	fprintf(stderr, "execute %s: %s\n", argv[0], missing ? "the program or its interpreter is not in the container" : strerror(errno));
	_exit(missing ? 127 : 126);
}

// glibc passes the program's arguments to constructors.
__attribute__((constructor)) static void enter(int argc, char **argv) {
	if (argc == 3 && !strcmp(argv[1], "container-namespace")) {
		char end;
		become(argv[2], argv[2]);
		check(unshare(CLONE_NEWUSER), "create a user namespace (see sysctl user.max_user_namespaces)");
		close(STDERR_FILENO);
		_exit(read(STDIN_FILENO, &end, 1));
	} else if (argc == 4 && !strcmp(argv[1], "container-create")) {
		join_user_namespace(argv[2], argv[3]);
		check(unshare(CLONE_NEWNS), "create a mount namespace");
	} else if (argc > 6 && !strcmp(argv[1], "container-exec")) {
		// The paths in /proc/self/cgroup then lead to the groups that cgroups.go mounts.
		check(unshare(CLONE_NEWCGROUP), "create a cgroup namespace");
		check(setns(MOUNT_NAMESPACE, CLONE_NEWNS), "join the mount namespace");
		close(MOUNT_NAMESPACE);
		join_user_namespace(argv[2], argv[3]);
		check(chdir(argv[5]), argv[5]);
		limit_capabilities(!strcmp(argv[4], "true"));
		execute(argv + 6);
	}
}
