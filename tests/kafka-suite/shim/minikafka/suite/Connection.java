package minikafka.suite;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.time.Instant;
import java.util.Base64;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslAuthenticateResponseData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;

/** A blocking connection to one broker. Unlike an admin client, it has no thread for the tests to report as leaked. */
final class Connection implements AutoCloseable {
    final Socket socket;

    Connection(int port) throws IOException {
        socket = new Socket("localhost", port);
        socket.setTcpNoDelay(true);
        socket.setSoTimeout(30_000);
    }

    /** Authenticates with an unsigned OAuth token. */
    void logIn(String user) throws IOException {
        long now = Instant.now().getEpochSecond();
        String claims = "{\"sub\":\"%s\",\"iat\":%d,\"exp\":%d}".formatted(user, now, now + 3600);
        String token = base64("{\"alg\":\"none\"}") + "." + base64(claims) + ".";

        send(new SaslHandshakeRequestData().setMechanism("OAUTHBEARER"));
        byte[] message = ("n,,\1auth=Bearer " + token + "\1\1").getBytes(UTF_8);
        SaslAuthenticateResponseData response = send(new SaslAuthenticateRequestData().setAuthBytes(message));
        Errors.forCode(response.errorCode()).maybeThrow();
    }

    @SuppressWarnings("unchecked")
    <R extends ApiMessage> R send(ApiMessage request) throws IOException {
        ApiKeys api = ApiKeys.forId(request.apiKey());
        var header = new RequestHeader(api, api.latestVersion(false), "kafka-suite", 0);
        ByteBuffer bytes = RequestUtils.serialize(header.data(), header.headerVersion(), request, header.apiVersion());
        ByteBuffer frame = ByteBuffer.allocate(4 + bytes.remaining()).putInt(bytes.remaining()).put(bytes);
        socket.getOutputStream().write(frame.array());

        var input = new DataInputStream(socket.getInputStream());
        return (R) AbstractResponse.parseResponse(ByteBuffer.wrap(input.readNBytes(input.readInt())), header).data();
    }

    @Override
    public void close() throws IOException {
        socket.close();
    }

    private static String base64(String text) {
        return Base64.getUrlEncoder().withoutPadding().encodeToString(text.getBytes(UTF_8));
    }
}
