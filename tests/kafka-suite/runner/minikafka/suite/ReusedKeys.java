package minikafka.suite;

import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyPairGeneratorSpi;
import java.security.NoSuchAlgorithmException;
import java.security.Provider;
import java.security.SecureRandom;
import java.security.Security;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Gives each test the RSA keys of the tests before it. Generating a key costs more than starting a cluster. */
public final class ReusedKeys extends KeyPairGeneratorSpi {
    /** By their size and by how many keys the test has taken before. So the keys of one test all differ. */
    private static final Map<List<Integer>, KeyPair> KEYS = new HashMap<>();
    private static int taken;

    private final KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA", Security.getProvider("SunRsaSign"));
    private int bits;

    public ReusedKeys() throws NoSuchAlgorithmException {}

    static void install() {
        var provider = new Provider("ReusedKeys", "1", "RSA keys for tests") {};
        provider.put("KeyPairGenerator.RSA", ReusedKeys.class.getName());
        Security.insertProviderAt(provider, 1);
    }

    static synchronized void startTest() {
        taken = 0;
    }

    @Override
    public void initialize(int bits, SecureRandom random) {
        this.bits = bits;
        generator.initialize(bits, random);
    }

    @Override
    public KeyPair generateKeyPair() {
        synchronized (ReusedKeys.class) {
            return KEYS.computeIfAbsent(List.of(bits, taken++), key -> generator.generateKeyPair());
        }
    }
}
