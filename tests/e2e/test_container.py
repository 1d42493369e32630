"""`minikafka container` outside of one: what process 1 does with its signals."""
import fcntl, os, pty, subprocess, termios

from cluster import BINARY, free_base


def test_ctrl_c_at_a_terminal_is_a_controlled_shutdown(tmp_path):
    """As under `docker run -it`: the terminal signals its whole foreground group, and the node must not hear of it twice."""
    base = free_base()
    environment = {"KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:{base},CONTROLLER://127.0.0.1:{base + 100}",
                   "KAFKA_LOG_DIRS": str(tmp_path / "data"), "KAFKA_MINIKAFKA_HTTP_LISTEN": f"127.0.0.1:{base + 200}"}
    keyboard, terminal = pty.openpty()
    with open(tmp_path / "log", "wb") as log:
        first = subprocess.Popen([BINARY, "container"], env=environment, cwd=tmp_path, stdin=terminal, stdout=log, stderr=log,
                                 start_new_session=True, preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0))
    try:
        subprocess.run([BINARY, "health", "--at", f"127.0.0.1:{base + 200}", "--wait", "60s"], check=True, timeout=70)
        kcat = ["kcat", "-b", f"127.0.0.1:{base}"]
        subprocess.run([*kcat, "-P", "-t", "t"], input=b"v", check=True, timeout=60)
        assert subprocess.check_output([*kcat, "-Xauto.offset.reset=earliest", "-c1", "-G", "g", "t"], timeout=60) == b"v\n"
        os.write(keyboard, b"\x03")
        code = first.wait(45)
    finally:
        first.kill()
        os.close(keyboard)
        os.close(terminal)
    said = (tmp_path / "log").read_text()
    assert code == 0 and "SIGINT: shutting down" in said and "second SIGINT" not in said, (code, said[-2000:])
    assert (tmp_path / "data" / ".kafka_cleanshutdown").exists()
