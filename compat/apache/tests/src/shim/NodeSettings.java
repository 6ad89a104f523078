package shim;

import kafka.server.*;

import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.auth.*;
import org.apache.kafka.server.ServerSocketFactory;

import java.io.*;
import java.net.*;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;

import javax.crypto.*;
import javax.crypto.spec.PBEKeySpec;

/**
 * The settings that a test gives to a node. Every change that Moldau needs in them is in this
 * class.
 */
final class NodeSettings {
    private static final InetSocketAddress ANY_PORT = new InetSocketAddress("localhost", 0);

    /** The variables for the patched binary, if the test needs it. See principals.go.txt. */
    final Map<String, String> principals = new HashMap<>();

    private final Node node;
    private final Properties p = new Properties();

    NodeSettings(Node node, boolean withBroker) throws Exception {
        this.node = node;
        node.shared
                .brokerConfig()
                .originals()
                .forEach(
                        (k, v) -> {
                            if (v != null) p.put(k, text(v));
                        });
        p.put("listeners", bind(p.getProperty("listeners"), true, withBroker));
        if (p.containsKey("advertised.listeners"))
            p.put(
                    "advertised.listeners",
                    bind(p.getProperty("advertised.listeners"), false, withBroker));
        if (!withBroker) p.put("process.roles", "controller");
        // These tests keep the state of share groups in memory. Moldau always stores it.
        if (!p.getProperty("group.share.persister.class.name", "Default").contains("Default")) {
            for (String name : List.of("replication.factor", "min.isr", "num.partitions"))
                p.putIfAbsent("share.coordinator.state.topic." + name, "1");
        }
        String jaas = System.getProperty("java.security.auth.login.config");
        if (jaas != null && p.getProperty("listener.security.protocol.map", "").contains("SASL"))
            p.put("moldau.jaas.file", jaas);
        String krb5 = System.getProperty("java.security.krb5.conf");
        if (krb5 != null && new File(krb5).exists()) p.put("moldau.krb5.file", krb5);
        if (p.toString().contains("OAUTHBEARER")) p.put("moldau.oauthbearer.unsafe", "true");
        // Moldau has no plugin for tiered storage. The nodes of a cluster share a directory.
        if ("true".equals(p.getProperty("remote.log.storage.system.enable"))) {
            Path bucket = Path.of(metadataDir()).resolveSibling("bucket");
            p.put("moldau.remote.url", "file://" + Files.createDirectories(bucket));
        }
        for (String line : Main.settings) p.put(line.split("=")[0], line.split("=", 2)[1]);
        if (p.containsKey("moldau.admin.listener")) {
            try (var c = ServerSocketFactory.INSTANCE.openServerSocket("", ANY_PORT, 0, 0)) {
                node.adminPort = c.socket().getLocalPort();
            }
            p.put("moldau.admin.listener", "localhost:" + node.adminPort);
        }
        if (p.containsKey("controller.quorum.auto.join.enable")) writeDirectoryId();
        decryptKeys();
        askPrincipalBuilders();
    }

    /** The harness tells Kafka's nodes another id than it has formatted, and expects that one. */
    private void writeDirectoryId() throws IOException {
        var meta = node.shared.metaPropsEnsemble().logDirProps().get(metadataDir());
        try (var out = Files.newOutputStream(Path.of(metadataDir(), "meta.properties"))) {
            meta.toProperties().store(out, null);
        }
    }

    /** Asks the test's Java classes who a client of each plaintext listener is. */
    private void askPrincipalBuilders() throws ReflectiveOperationException {
        String key = "principal.builder.class";
        var protocols = node.shared.brokerConfig().effectiveListenerSecurityProtocolMap();
        for (String listener : node.ports.keySet()) {
            ListenerName name = new ListenerName(listener);
            String type = p.getProperty(name.configPrefix() + key, p.getProperty(key));
            if (type == null || protocols.get(name) != SecurityProtocol.PLAINTEXT) continue;
            var builder = (KafkaPrincipalBuilder) Class.forName(type).getConstructor().newInstance();
            var client = new PlaintextAuthenticationContext(ANY_PORT.getAddress(), listener);
            try {
                principals.put("PRINCIPAL_OF_" + listener, builder.build(client).toString());
            } catch (IllegalArgumentException e) {
                // The test does not use this listener.
            }
        }
        if (!principals.isEmpty()) p.keySet().removeIf(k -> k.toString().endsWith(key));
    }

    String metadataDir() {
        return p.getProperty(
                "metadata.log.dir",
                p.getProperty("log.dirs", p.getProperty("log.dir", "")).split(",")[0]);
    }

    /**
     * Replaces voters with port 0 by the addresses that the harness has collected. It waits for
     * those.
     */
    void fillInVoters() throws Exception {
        if (!p.getProperty("controller.quorum.voters", "").endsWith(":0")) return;
        List<String> voters = new ArrayList<>();
        node.shared
                .controllerQuorumVotersFuture()
                .get()
                .forEach(
                        (id, at) -> voters.add(id + "@" + at.getHostString() + ":" + at.getPort()));
        p.put("controller.quorum.voters", String.join(",", voters));
        p.remove("controller.quorum.bootstrap.servers");
    }

    void write(Path file) throws IOException {
        try (var out = Files.newOutputStream(file)) {
            p.store(out, null);
        }
    }

    /** The tests encrypt their PEM keys with PBES1, which Moldau does not read. */
    private void decryptKeys() throws Exception {
        for (String k : p.stringPropertyNames()) {
            if (!k.endsWith("ssl.keystore.key") || !p.getProperty(k).contains("ENCRYPTED"))
                continue;
            var info =
                    new EncryptedPrivateKeyInfo(
                            Base64.getMimeDecoder()
                                    .decode(p.getProperty(k).replaceAll("-----[A-Z ]*-----", "")));
            var secret =
                    new PBEKeySpec(
                            ((String) p.remove(k.replace("keystore.key", "key.password")))
                                    .toCharArray());
            byte[] key =
                    info.getKeySpec(
                                    SecretKeyFactory.getInstance(info.getAlgName())
                                            .generateSecret(secret))
                            .getEncoded();
            p.put(
                    k,
                    "-----BEGIN PRIVATE KEY-----\n"
                            + Base64.getMimeEncoder(64, new byte[] {10}).encodeToString(key)
                            + "\n-----END PRIVATE KEY-----\n");
        }
    }

    private static String text(Object v) {
        if (v instanceof Password p) return p.value();
        if (v instanceof Class<?> c) return c.getName();
        if (v instanceof Collection<?> c)
            return String.join(",", c.stream().map(NodeSettings::text).toList());
        return v.toString();
    }

    /** Replaces port 0 by the port that the harness has chosen, or by a free one. */
    private String bind(String list, boolean open, boolean withBroker) throws IOException {
        List<String> out = new ArrayList<>();
        for (String l : list.split("\\s*,\\s*")) {
            if (l.isEmpty()) continue;
            String name = l.substring(0, l.indexOf(':')).toUpperCase(Locale.ROOT);
            if (!withBroker && !node.shared.brokerConfig().controllerListenerNames().contains(name))
                continue;
            String host = l.substring(l.indexOf("//") + 2, l.lastIndexOf(':'));
            int port = Integer.parseInt(l.substring(l.lastIndexOf(':') + 1));
            if (open) {
                if (host.isEmpty() || host.equals("0.0.0.0")) host = "localhost";
                try (var c =
                        node.shared
                                .socketFactory()
                                .openServerSocket(
                                        name, new InetSocketAddress(host, port), 50, -1)) {
                    node.ports.put(name, c.socket().getLocalPort());
                }
            }
            out.add(
                    l.substring(0, l.indexOf(':'))
                            + "://"
                            + host
                            + ":"
                            + (open || port == 0 ? node.ports.get(name) : port));
        }
        return String.join(",", out);
    }
}
