"""Probes of system calls, which run both on Linux and traced. Each returns what it has seen, and asserts nothing.

`program.py` runs them after its own cases. No result may depend on how fast the machine is, so a probe waits for what
it expects, with a generous bound.
"""

import ctypes
import errno
import fcntl
import os
import select
import signal
import socket
import struct
import subprocess
import threading
import time

PROBES = []
probe = PROBES.append
libc = ctypes.CDLL(None, use_errno=True)
PATIENCE_S = 60
MEBIBYTE = bytes(1 << 20)


def outcome(function, *arguments):
    """Return the name of the error of a call, or else its result."""
    try:
        return function(*arguments)
    except OSError as error:
        return errno.errorcode.get(error.errno, "timeout")


def connection(family=socket.AF_INET, host="127.0.0.1"):
    with socket.create_server((host, 0), family=family) as server:
        return socket.create_connection(server.getsockname()[:2]), server.accept()[0]


def events_of(file, wanted=select.POLLIN, seconds=PATIENCE_S):
    poll = select.poll()
    poll.register(file, wanted)
    return sum(events for _, events in poll.poll(seconds * 1000))


def reset(end):
    end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("2i", 1, 0))
    end.close()


def set_timeout(end, option):
    end.setsockopt(socket.SOL_SOCKET, option, struct.pack("2q", 0, 50_000))


def in_child(function):
    if pid := os.fork():
        return pid
    os._exit(function() or 0)


def until_ended(child):
    os.waitid(os.P_PID, child, os.WEXITED | os.WNOWAIT)


def fill(end):
    """Send without blocking until the socket stays full. Returns the results of the calls that took bytes."""
    end.setblocking(False)
    sizes = []
    while len(sizes) < 1000 and events_of(end, select.POLLOUT, 0.2):
        sizes.append(end.send(MEBIBYTE))
    return sizes


# TCP -------------------------------------------------------------------------------------------------------------


@probe
def a_full_socket_takes_a_part_and_becomes_writable_when_the_peer_reads():
    client, server = connection()
    sizes = fill(client)
    while isinstance(result := outcome(client.send, MEBIBYTE), int):
        sizes.append(result)
    edges = select.epoll()
    edges.register(client, select.EPOLLOUT | select.EPOLLET)
    before = edges.poll(0)
    received = len(server.recv(sum(sizes), socket.MSG_WAITALL))
    return result, min(sizes) < len(MEBIBYTE), before, received == sum(sizes), len(edges.poll(PATIENCE_S))


@probe
def a_small_send_buffer_holds_less():
    client, _server = connection()
    client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 8192)
    return client.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF), sum(fill(client)) < 500_000


@probe
def a_blocking_send_waits_for_the_reader_or_its_timeout():
    client, server = connection()
    data = bytes(range(251)) * 40_000
    sender = threading.Thread(target=client.sendmsg, args=([data[:5], data[5:]],))
    sender.start()
    sender.join(0.2)
    seen = [sender.is_alive(), server.recv(len(data), socket.MSG_WAITALL) == data]
    sender.join()
    set_timeout(client, socket.SO_SNDTIMEO)
    seen.append(0 < client.send(MEBIBYTE * 48) < 48 << 20)
    while isinstance(result := outcome(client.send, MEBIBYTE), int):
        pass
    return seen, result


@probe
def a_blocked_send_ends_when_the_peer_closes():
    client, server = connection()
    threading.Timer(0.2, server.close).start()
    return outcome(client.sendall, MEBIBYTE * 48) in ("ECONNRESET", "EPIPE")


@probe
def a_reset_follows_the_bytes_and_is_reported_once():
    client, server = connection()
    server.send(b"last")
    reset(server)
    events_of(client, select.POLLHUP)
    return [outcome(client.recv, 9) for _ in range(3)], outcome(client.send, b"x"), outcome(client.getpeername)


@probe
def closing_with_unread_bytes_resets():
    seen = []
    for call in (lambda end: end.recv(1), lambda end: end.send(b"x"), lambda end: end.getsockopt(1, socket.SO_ERROR)):
        client, server = connection()
        client.send(b"unread")
        events_of(server)
        server.close()
        events_of(client, select.POLLHUP)
        seen.append([outcome(call, client), outcome(call, client)])
    return seen


@probe
def the_second_write_to_a_closed_peer_raises_sigpipe():
    signals = []
    signal.signal(signal.SIGPIPE, lambda *_: signals.append("SIGPIPE"))
    client, server = connection()
    server.close()
    seen = [client.recv(1), outcome(client.send, b"x")]
    events_of(client, select.POLLHUP)
    seen += [outcome(client.recv, 1), outcome(client.send, b"x", socket.MSG_NOSIGNAL), len(signals)]
    seen += [outcome(os.write, client.fileno(), b"x"), outcome(socket.socket().send, b"x")]
    signal.signal(signal.SIGPIPE, signal.SIG_IGN)
    child = in_child(lambda: signal.signal(signal.SIGPIPE, signal.SIG_DFL) and outcome(client.send, b"x") and 0)
    return seen, signals, os.waitpid(child, 0)[1]


@probe
def a_copy_of_a_descriptor_sees_the_reset():
    client, server = connection()
    copy = os.dup(client.fileno())
    reset(server)
    events_of(client, select.POLLHUP)
    client.close()
    return outcome(os.read, copy, 1)


@probe
def a_refused_socket_can_connect_again():
    listener = socket.create_server(("127.0.0.1", 0))
    address = listener.getsockname()
    listener.close()
    client = socket.socket()
    seen = [client.connect_ex(address), client.connect_ex(address)]
    with socket.create_server(address) as listener:
        seen += [
            client.connect_ex(address),
            client.connect_ex(address),
            client.send(b"x"),
            listener.accept()[0].recv(1),
        ]
    return seen


@probe
def both_ends_agree_on_their_addresses():
    seen = [socket.socket().getsockname()]
    for family, host in ((socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")):
        client, server = connection(family, host)
        client.send(b"x")
        seen += [client.getsockname() == server.getpeername(), client.getpeername() == server.getsockname()]
        seen += [server.getpeername()[0], server.recvfrom(1), server.getsockopt(socket.SOL_SOCKET, socket.SO_PROTOCOL)]
    return seen


@probe
def a_bound_port_is_taken():
    seen = []
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        for reuses in (0, 1):
            first, second = socket.socket(type=kind), socket.socket(type=kind)
            for end in (first, second):
                end.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, reuses)
            first.bind(("127.0.0.1", 0))
            seen += [outcome(second.bind, first.getsockname()), outcome(first.bind, ("127.0.0.1", 0))]
            seen += [outcome(first.listen), outcome(second.listen)]
    return seen


@probe
def timeouts_end_reads_and_writes_on_all_sockets():
    near, _far = socket.socketpair()
    listener = socket.create_server(("127.0.0.1", 0))
    local_listener = socket.create_server("\0timeouts", family=socket.AF_UNIX)
    for end in (near, listener, local_listener):
        set_timeout(end, socket.SO_RCVTIMEO)
    set_timeout(near, socket.SO_SNDTIMEO)
    seen = [outcome(near.recv, 1), outcome(listener.accept), outcome(local_listener.accept)]
    seen += [0 < near.send(MEBIBYTE * 9) < 9 << 20, outcome(near.send, MEBIBYTE)]
    with socket.create_connection(listener.getsockname()):
        events_of(listener)
        return seen, outcome(listener.accept()[0].recv, 1)


# Datagrams and Unix sockets --------------------------------------------------------------------------------------


@probe
def datagrams_reach_an_own_port():
    server, client = socket.socket(type=socket.SOCK_DGRAM), socket.socket(type=socket.SOCK_DGRAM)
    server.bind(("127.0.0.1", 0))
    address = server.getsockname()
    seen = [outcome(client.send, b"x"), outcome(client.sendto, bytes(70_000), address), client.sendto(b"ping", address)]
    data, sender = server.recvfrom(2)
    server.sendto(b"", sender)
    seen += [data, sender == ("127.0.0.1", client.getsockname()[1]), client.recvfrom(9) == (b"", address)]
    server.close()
    client.connect(address)
    return seen, client.send(b"x"), outcome(client.recv, 1)


@probe
def unix_sockets_keep_their_names():
    seen = []
    for prefix in ("", "\0"):
        server, client = (socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) for _ in range(2))
        server.bind(f"{prefix}server.sock")
        seen.append(outcome(client.bind, f"{prefix}server.sock"))
        client.bind(f"{prefix}client.sock")
        client.sendto(b"ping", server.getsockname())
        data, sender = server.recvfrom(9)
        server.sendmsg([b"po", b"ng"], [], 0, sender)
        seen += [data, sender, client.recvmsg(9)]
        server.close()
        seen.append(outcome(client.sendto, b"x", f"{prefix}server.sock"))
    return seen


# Processes -------------------------------------------------------------------------------------------------------


@probe
def a_wait_for_a_group_gets_only_its_members():
    reading, writing = os.pipe()
    other = in_child(lambda: 0)
    member = in_child(lambda: len(os.read(reading, 1)))
    os.setpgid(member, member)
    until_ended(other)
    seen = [os.waitpid(-member, os.WNOHANG)]
    os.write(writing, b"x")
    seen += [os.waitid(os.P_PGID, member, os.WEXITED | os.WNOWAIT).si_pid == member, os.waitpid(0, 0)[0] == other]
    return seen, outcome(os.waitpid, 0, 0), os.waitpid(-member, 0) == (member, 256), outcome(os.waitpid, -member, 0)


@probe
def a_zombie_exists_until_it_is_waited_for():
    child = in_child(lambda: os.setpgid(0, 0))
    until_ended(child)
    seen = [outcome(os.kill, child, 0), outcome(os.killpg, child, signal.SIGKILL), os.getpgid(child) == child]
    return seen, os.waitpid(child, 0)[1], outcome(os.kill, child, 0)


@probe
def groups_and_sessions_have_their_rules():
    def errors():
        os.setsid()
        return [outcome(os.setsid), outcome(os.setpgid, 0, 0), outcome(os.setpgid, os.getppid(), 0)].count("EPERM")

    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as started:
        return os.waitpid(in_child(errors), 0)[1] >> 8, outcome(os.setpgid, started.pid, 0)


@probe
def a_child_can_die_with_its_parent():
    reading, writing = os.pipe()

    def parent():
        is_set, sets = os.pipe()
        in_child(lambda: libc.prctl(1, signal.SIGKILL) or (os.write(sets, b"x") and time.sleep(2 * PATIENCE_S)))
        os.read(is_set, 1)

    os.waitpid(in_child(parent), 0)
    os.close(writing)
    return events_of(reading)


@probe
def calls_that_name_a_process_agree_with_getpid():
    near, _far = socket.socketpair()
    ids = [struct.unpack("i8x", near.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]]
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR2])
    os.kill(os.getpid(), signal.SIGUSR2)
    ids.append(signal.sigwaitinfo([signal.SIGUSR2]).si_pid)
    with open("owned", "w") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        query = struct.pack("2h2qi4x", fcntl.F_WRLCK, 0, 0, 0, 0)
        child = in_child(lambda: struct.unpack("24xi4x", fcntl.fcntl(file, fcntl.F_GETLK, query))[0] == os.getppid())
        is_owner = os.waitpid(child, 0)[1]
    return [each == os.getpid() for each in ids], is_owner, outcome(fcntl.fcntl, near, fcntl.F_SETOWN, os.getpid())


@probe
def setpriv_starts_a_program():
    done = subprocess.run(
        ["setpriv", "--inh-caps=-all", "--no-new-privs", "echo", "ran"], capture_output=True, check=False
    )
    return done.stdout, done.stderr


# Time and files --------------------------------------------------------------------------------------------------


@probe
def a_sleep_takes_no_processor_time():
    before = time.process_time(), time.thread_time()
    time.sleep(1)
    seen = [round(time.process_time() - before[0]), round(time.thread_time() - before[1])]
    while time.process_time() < before[0] + 0.05:
        pass
    return seen, libc.nanosleep(struct.pack("2q", 0, 1 << 31), None), ctypes.get_errno()


CLOCK_REALTIME_COARSE = 5
"""Linux dates files by this clock, which can lag far behind the precise one on a busy virtual machine."""


@probe
def each_change_moves_the_times_of_a_file():
    def times():
        return os.stat("dated/file").st_mtime_ns, os.fstat(file).st_ctime_ns, os.stat("dated").st_mtime_ns

    os.mkdir("dated")
    file = os.open("dated/file", os.O_CREAT | os.O_RDWR)
    changes = [
        lambda: os.write(file, b"x"),
        lambda: os.pwrite(file, b"y", 0),
        lambda: os.pread(file, 1, 0),
        lambda: os.ftruncate(file, 9),
        lambda: os.truncate("dated/file", 1),
        lambda: os.close(os.open("dated/file", os.O_WRONLY)),
        lambda: os.close(os.open("dated/file", os.O_WRONLY | os.O_TRUNC)),
        lambda: os.fchmod(file, 0o600),
        lambda: os.utime("dated/file"),
        lambda: os.utime(file, (1, 2)),
        lambda: os.link("dated/file", "dated/link"),
        lambda: os.rename("dated/link", "dated/moved"),
        lambda: os.unlink("dated/moved"),
    ]
    seen = []
    for change in changes:
        time.sleep(0.03)
        before, began = times(), time.clock_gettime_ns(CLOCK_REALTIME_COARSE)
        change()
        seen.append(
            [new != old and (began <= new <= time.time_ns() or new) for old, new in zip(before, times(), strict=True)]
        )
    born, modified = subprocess.check_output(["stat", "-c", "%W %Y", "dated/file"]).split()
    return seen, int(born) <= time.time(), modified


@probe
def open_files_and_the_working_directory_follow_a_rename():
    former = os.getcwd()
    os.chdir("logs")
    reader = os.open("log", os.O_RDONLY)
    os.rename("../logs", "../old-logs")
    with open("log", "a") as file:
        os.rename("log", "log.1")
        file.write("line")
    seen = os.path.basename(os.getcwd()), os.listdir(), os.read(reader, 9)
    os.chdir(former)
    return seen


# The accepted differences ----------------------------------------------------------------------------------------


@probe
def computing():
    before = time.monotonic()
    sum(range(3_000_000))
    return time.monotonic() - before > 0.001


@probe
def watching_a_file():
    watch = libc.inotify_init()
    libc.inotify_add_watch(watch, b".", 0x100)
    os.mkdir("watched")
    return events_of(watch, seconds=1)


@probe
def signals_for_input():
    near, far = socket.socketpair()
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGIO])
    fcntl.fcntl(near, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(near, fcntl.F_SETFL, os.O_ASYNC)
    far.send(b"x")
    fcntl.fcntl(near, fcntl.F_SETFL, 0)
    return signal.sigtimedwait([signal.SIGIO], 1) is None


@probe
def polling_a_failed_connection():
    client, server = connection()
    reset(server)
    return events_of(client, select.POLLHUP) & select.POLLERR


@probe
def overflowing_a_backlog():
    listener = socket.create_server(("127.0.0.1", 0), backlog=1)
    return [outcome(socket.create_connection, listener.getsockname(), 0.2) == "timeout" for _ in range(4)][-1]


@probe
def opening_a_named_pipe():
    os.mkfifo("unused")
    reader = threading.Thread(target=os.open, args=("unused", os.O_RDONLY))
    reader.start()
    reader.join(0.3)
    waits = reader.is_alive()
    os.open("unused", os.O_RDWR)
    reader.join()
    return waits


@probe
def priorities():
    return os.waitpid(in_child(lambda: os.nice(19)), 0)[1]


@probe
def optional_calls():
    (reading, writing), (_, other) = os.pipe(), os.pipe()
    os.write(writing, b"x")
    return outcome(os.splice, reading, other, 1)


@probe
def statx_beside_stat():
    def examined(path, flags=0, directory=-100):
        status = ctypes.create_string_buffer(256)
        if libc.statx(directory, path, flags, 0x7FF, status):
            return errno.errorcode[ctypes.get_errno()]
        other = os.stat(path or directory, follow_symlinks=flags != 0x100)
        return struct.unpack_from("28xH2xQq64xq", status) == (other.st_mode, other.st_ino, other.st_size, other[8])

    os.symlink("examined", "examined-link")
    with open("examined", "wb", buffering=0) as file:
        file.write(b"four")
        paths = (b"examined", b"examined-link", b"examined/", b"absent", b".", b"/proc/self/fd")
        without_buffer = libc.statx(-100, b"examined", 0, 0x7FF, None)
        special = [examined(b"examined-link", 0x100), examined(b"", 0x1000, file.fileno()), without_buffer]
        return [*map(examined, paths), *special]


@probe
def the_real_id():
    return os.readlink("/proc/self") == str(os.getpid())


@probe
def a_users_file_with_two_names():
    with open("first-name", "a") as file:
        file.write("x")
    return os.path.getsize("second-name")


@probe
def a_users_file_that_is_open_during_its_first_change():
    reader = os.open("open-early", os.O_RDONLY)
    with open("open-early", "a") as file:
        file.write("x")
    return os.pread(reader, 1, 0)
