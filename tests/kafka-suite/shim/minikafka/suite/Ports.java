package minikafka.suite;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import kafka.server.SharedServer;

/** Chooses ports below the kernel's ephemeral range, so that no client takes one while its node is down. */
final class Ports {
    private static final int FIRST = 10_000;
    private static final int COUNT = 20_000;

    /** Without network namespaces, several JVMs share the ports. */
    private static int cursor = (int) (ProcessHandle.current().pid() * 1009 % COUNT);

    private Ports() {}

    static synchronized int next() {
        for (int attempt = 0; attempt < COUNT; attempt++) {
            cursor = (cursor + 1) % COUNT;
            try (var free = new ServerSocket(FIRST + cursor)) {
                return free.getLocalPort();
            } catch (IOException inUse) {
                continue;
            }
        }
        throw new IllegalStateException("no port is free");
    }

    /** The port of a listener. If the test kit has bound one in advance, this releases it for the process. */
    static synchronized int of(SharedServer server, String listener, int configured) {
        var address = new InetSocketAddress("localhost", configured == 0 ? next() : configured);
        return Unchecked.get(() -> {
            try (var channel = server.socketFactory().openServerSocket(listener, address, -1, -1)) {
                return channel.socket().getLocalPort();
            }
        });
    }
}
