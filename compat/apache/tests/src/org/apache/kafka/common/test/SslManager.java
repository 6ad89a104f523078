package org.apache.kafka.common.test;

import org.apache.kafka.common.network.ConnectionMode;
import org.apache.kafka.test.TestSslUtils.SslConfigsBuilder;

import java.io.File;
import java.util.*;

/**
 * Makes keys only when a cluster uses them, and once. Kafka's class makes them for every cluster.
 */
public class SslManager {
    private static File trust;
    private static Map<String, Object> server;

    private static synchronized Map<String, Object> server() {
        try {
            if (server == null)
                server =
                        new SslConfigsBuilder(ConnectionMode.SERVER)
                                .createNewTrustStore(trust = File.createTempFile("trust", ".jks"))
                                .build();
            return server;
        } catch (Exception e) {
            throw new IllegalStateException(e);
        }
    }

    public Map<String, Object> createSslConfig() {
        return new AbstractMap<>() {
            @Override
            public Set<Entry<String, Object>> entrySet() {
                return server().entrySet();
            }
        };
    }

    public Map<String, Object> createClientSslConfig() throws Exception {
        server();
        return new SslConfigsBuilder(ConnectionMode.CLIENT).useExistingTrustStore(trust).build();
    }

    public void close() {}
}
