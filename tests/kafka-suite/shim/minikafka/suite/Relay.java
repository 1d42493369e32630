package minikafka.suite;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.utils.Utils;

/**
 * Stands in for a Java principal builder on a plaintext listener. For each client it asks the builder for the user,
 * logs in to the broker as that user, and then copies bytes.
 */
final class Relay implements AutoCloseable {
    private final ServerSocket server;

    Relay(String builderClass, String listener, int publicPort, int brokerPort) {
        var builder = Unchecked.get(() -> Utils.newInstance(builderClass, KafkaPrincipalBuilder.class));
        var context = new PlaintextAuthenticationContext(InetAddress.getLoopbackAddress(), listener);
        server = Unchecked.get(() -> new ServerSocket(publicPort));
        untilClosed(() -> {
            while (true) {
                Socket client = server.accept();
                untilClosed(() -> serve(client, builder.build(context).getName(), brokerPort));
            }
        });
    }

    @Override
    public void close() {
        Utils.closeQuietly(server, "relay");
    }

    private static void serve(Socket client, String user, int brokerPort) throws IOException {
        try (client; var broker = new Connection(brokerPort)) {
            broker.logIn(user);
            broker.socket.setSoTimeout(0);
            client.setTcpNoDelay(true);
            untilClosed(() -> {
                try (broker) {
                    client.getInputStream().transferTo(broker.socket.getOutputStream());
                }
            });
            broker.socket.getInputStream().transferTo(client.getOutputStream());
        }
    }

    private interface SocketTask {
        void run() throws IOException;
    }

    private static void untilClosed(SocketTask task) {
        new Thread(() -> {
            try {
                task.run();
            } catch (IOException closed) {
                // The peer sees its connection close, as it would without a relay.
            }
        }, "relay").start();
    }
}
