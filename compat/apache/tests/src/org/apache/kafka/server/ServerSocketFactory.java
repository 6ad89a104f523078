package org.apache.kafka.server;

import java.io.IOException;
import java.net.*;
import java.nio.channels.ServerSocketChannel;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Takes the place of Kafka's interface, to choose ports below the kernel's range for outgoing
 * connections. Nobody holds a port while its node is down, and a connection could take it.
 */
public interface ServerSocketFactory {
    int PORTS = 1_000, FIRST_PORT = 12_000 + PORTS * Integer.getInteger("shim.worker");
    AtomicInteger NEXT = new AtomicInteger();

    ServerSocketFactory INSTANCE =
            (listener, address, backlog, bufferBytes) -> {
                while (true) {
                    int port = address.getPort();
                    if (port == 0) port = FIRST_PORT + NEXT.getAndIncrement() % PORTS;
                    ServerSocketChannel channel = ServerSocketChannel.open();
                    try {
                        channel.configureBlocking(false);
                        return channel.bind(new InetSocketAddress(address.getAddress(), port));
                    } catch (BindException e) {
                        channel.close();
                        if (address.getPort() != 0) throw e;
                    }
                }
            };

    ServerSocketChannel openServerSocket(
            String listener, InetSocketAddress address, int backlog, int bufferBytes)
            throws IOException;
}
