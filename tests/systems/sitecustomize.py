"""This module makes Python on Linux imitate Python on macOS or Windows.

Python imports this module at its start if its folder is on the path, also in every process that a test starts:

    PYTHONPATH=$PWD/tests/systems LIKE_SYSTEM=macos pytest tests/io

`test_windows.py` starts commands with LIKE_SYSTEM=windows.

It removes the names that typeshed and Python's documentation have for Linux and not for that system.
What is imported here first keeps all names: trio needs epoll on Linux.
"""

import errno
import fcntl
import io
import os
import select
import selectors
import socket
import stat
import sys
import termios
from fnmatch import fnmatchcase
from importlib import import_module
from types import ModuleType

MACOS = {
    "os": """
        CLONE_* EFD_* GRND_* MFD_* O_DIRECT O_LARGEFILE O_NOATIME O_PATH O_RSYNC O_TMPFILE PIDFD_* POSIX_FADV_*
        POSIX_SPAWN_CLOSEFROM P_PIDFD RTLD_DEEPBIND RWF_* SCHED_BATCH SCHED_DEADLINE SCHED_IDLE SCHED_NORMAL
        SCHED_RESET_ON_FORK SPLICE_* ST_APPEND ST_MANDLOCK ST_NOATIME ST_NODEV ST_NODIRATIME ST_NOEXEC ST_RELATIME
        ST_SYNCHRONOUS ST_WRITE TFD_* XATTR_* *xattr copy_file_range eventfd* fdatasync getrandom getresgid getresuid
        memfd_create pidfd_open pipe2 posix_fadvise posix_fallocate sched_*affinity sched_[gs]etparam sched_*scheduler
        sched_rr_get_interval setns setresgid setresuid splice timerfd_* unshare waitid waitid_result
    """,
    "select": "EPOLL* POLLMSG POLLRDHUP epoll",
    "signal": """
        SIGCLD SIGPOLL SIGPWR SIGRTMAX SIGRTMIN SIGSTKFLT pidfd_send_signal sigtimedwait sigwaitinfo struct_siginfo
    """,
    "socket": """
        AF_ALG AF_ASH AF_ATM* AF_AX25 AF_BLUETOOTH AF_BRIDGE AF_CAN AF_ECONET AF_IRDA AF_KEY AF_LLC AF_NETBEUI
        AF_NETLINK AF_NETROM AF_PACKET AF_PPPOX AF_QIPCRTR AF_RDS AF_ROSE AF_SECURITY AF_TIPC AF_VSOCK AF_WANPIPE AF_X25
        ALG_* BDADDR_* BTPROTO_* BT_* CAN_* ETH_P_ALL HCI_* IOCTL_VM_* IPPROTO_MPTCP IPPROTO_UDPLITE IPV6_RECVERR
        IPX_TYPE IP_BIND_ADDRESS_NO_PORT IP_FREEBIND IP_RECVERR IP_RECVORIGDSTADDR IP_TRANSPARENT J1939_* L2CAP_*
        MSG_CMSG_CLOEXEC MSG_CONFIRM MSG_ERRQUEUE MSG_FASTOPEN MSG_MORE NETLINK_* NI_IDN PACKET_* PF_CAN PF_PACKET
        PF_RDS RDS_* SCM_CREDENTIALS SCM_J1939_* SOCK_CLOEXEC SOCK_NONBLOCK SOL_ALG SOL_ATALK SOL_AX25 SOL_BLUETOOTH
        SOL_CAN_* SOL_HCI SOL_IPX SOL_L2CAP SOL_NETROM SOL_RDS SOL_RFCOMM SOL_ROSE SOL_SCO SOL_TIPC SO_BINDTO* SO_DOMAIN
        SO_INCOMING_CPU SO_J1939_* SO_MARK SO_ORIGINAL_DST SO_PASS* SO_PEERCRED SO_PEERSEC SO_PRIORITY SO_PROTOCOL
        SO_VM_* TCP_CC_INFO TCP_CONGESTION TCP_CORK TCP_DEFER_ACCEPT TCP_FASTOPEN_* TCP_INFO TCP_INQ TCP_KEEPIDLE
        TCP_LINGER2 TCP_MD5SIG* TCP_QUEUE_SEQ TCP_QUICKACK TCP_REPAIR* TCP_SAVE* TCP_SYNCNT TCP_THIN_* TCP_TIMESTAMP
        TCP_TX_DELAY TCP_ULP TCP_USER_TIMEOUT TCP_WINDOW_CLAMP TCP_ZEROCOPY_RECEIVE TIPC_* UDPLITE_* VMADDR_*
        VM_SOCKETS_*
    """,
}

WINDOWS = {
    "os": """
        O_ASYNC O_CLOEXEC O_DIRECTORY O_DSYNC O_NOCTTY O_NOFOLLOW O_NONBLOCK O_SYNC WNOHANG *chown *statvfs fchdir
        fchmod fork* get*gid get*uid getloadavg getpgrp getsid killpg lockf mkfifo nice openpty posix_spawn* pread*
        pwrite* readv register_at_fork sched_* sendfile [gs]et_blocking setsid sync sysconf uname wait wait[34] writev
    """,
    "select": "PIPE_BUF POLL* poll",
    "signal": """
        SIGALRM SIGCHLD SIGCONT SIGHUP SIGKILL SIGPIPE SIGQUIT SIGSTOP SIGTSTP SIGUSR* SIGWINCH SIG_*BLOCK SIG_SETMASK
        *itimer alarm pause pthread_* siginterrupt sigpending sigwait
    """,
    "socket": "AF_UNIX CMSG_* MSG_DONTWAIT MSG_NOSIGNAL SCM_* SO_REUSEPORT",
}
"""In addition to what macOS lacks."""

UNIX_MODULES = ("fcntl", "grp", "pty", "pwd", "readline", "resource", "syslog", "termios", "tty")


def without(module: ModuleType, patterns: str) -> ModuleType:
    """A copy that lacks these names.  Modules that have imported the whole one keep it."""
    copy = ModuleType(module.__name__, module.__doc__)
    lacking = patterns.split()
    for name, value in vars(module).items():
        if not any(fnmatchcase(name, pattern) for pattern in lacking):
            setattr(copy, name, value)
    return copy


class Kqueue(selectors.DefaultSelector):
    """Reports reading and writing as separate events, as kqueue does.  It does not call the inherited `select`, because
    `tests/io/broker/test_cost.py` would count that call."""

    def select(self, timeout=None):
        polled = self._selector.poll(None if timeout is None else max(timeout, 0))
        ready = []
        for kind, other in ((selectors.EVENT_READ, select.EPOLLOUT), (selectors.EVENT_WRITE, select.EPOLLIN)):
            for fd, events in polled:
                key = self._fd_to_key.get(fd)
                if key is not None and key.events & kind and events & ~other:
                    ready.append((key, kind))
        return ready


SO_NWRITE = 0x1024


def getsockopt(sock, level, option, *size):
    """Also knows macOS's option for the length of the send queue."""
    if (level, option) == (socket.SOL_SOCKET, SO_NWRITE):
        return int.from_bytes(fcntl.ioctl(sock, termios.TIOCOUTQ, bytes(4)), sys.byteorder)
    return socket.SocketType.getsockopt(sock, level, option, *size)


def like_macos() -> None:
    import_module("trio")
    selectors.DefaultSelector = Kqueue
    socket.socket.getsockopt = getsockopt
    for name, patterns in MACOS.items():
        sys.modules[name] = without(sys.modules[name], patterns)
    fcntl.F_FULLFSYNC = 51  # Linux refuses it, as macOS does on a file system that does not know it.


class WindowsPipe(io.FileIO):
    """A write to a closed pipe fails with EINVAL."""

    def write(self, data):
        try:
            return super().write(data)
        except BrokenPipeError:
            raise OSError(errno.EINVAL, "Invalid argument") from None


def select_sockets(reading, writing, failing, timeout=None):
    for each in (*reading, *writing, *failing):
        if not stat.S_ISSOCK(os.fstat(each if isinstance(each, int) else each.fileno()).st_mode):
            raise OSError(errno.ENOTSOCK, "not a socket")
    return select.select(reading, writing, failing, timeout)


def like_windows() -> None:
    for name in ("asyncio", "subprocess", "concurrent.futures.process", "multiprocessing.resource_tracker"):
        import_module(name)  # They have code of their own for Windows.
    for name, patterns in WINDOWS.items():
        sys.modules[name] = without(sys.modules[name], patterns + " " + MACOS[name])
    sys.modules["select"].select = select_sockets
    sys.modules.update(dict.fromkeys(UNIX_MODULES))
    sys.stdout = io.TextIOWrapper(io.BufferedWriter(WindowsPipe(1, "w", closefd=False)), "cp1252", newline="\r\n")


SYSTEMS = {"macos": like_macos, "windows": like_windows}

if "LIKE_SYSTEM" in os.environ:
    SYSTEMS[os.environ["LIKE_SYSTEM"]]()
