package shim;

import kafka.server.*;

import org.apache.kafka.common.security.auth.*;

import java.io.*;
import java.net.*;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;

/**
 * One Moldau process, with the settings and the directories that Kafka's harness has prepared for a
 * node.
 */
public class Node {
    private static final Map<SharedServer, Node> ALL = new IdentityHashMap<>();
    static final Set<Process> LIVE = ConcurrentHashMap.newKeySet();
    public final SharedServer shared;
    public final MetadataView metadata;
    public final ServiceViews services = new ServiceViews(this);
    public final SecurityViews security = new SecurityViews(this);
    public final LogViews logs = new LogViews(this);
    public final MetricViews metrics = new MetricViews(this);
    public volatile boolean broker, controller;
    final TestRun run = TestRun.CURRENT.get();
    final Map<String, Integer> ports = new ConcurrentHashMap<>();
    final int id;
    volatile String metadataDir;
    volatile int adminPort;
    // Kafka's broker never learns of its own fencing after an uncontrolled stop. Ours can, because
    // that takes milliseconds. A test would then take the stopped leader for a follower.
    volatile org.apache.kafka.image.MetadataImage imageAtStop;
    private final boolean combined;
    private final Path log, ready;
    private Process process;
    private boolean hasBrokerRole;

    public static synchronized Node of(SharedServer s) {
        return ALL.computeIfAbsent(s, Node::new);
    }

    static synchronized void forget(Node n) {
        ALL.remove(n.shared);
    }

    private Node(SharedServer s) {
        shared = s;
        id = s.brokerConfig().nodeId();
        combined = s.brokerConfig().processRoles().size() == 2;
        log = run.dir.resolve("node-" + id + ".log");
        ready = run.dir.resolve("node-" + id + ".port");
        metadata = new MetadataView(this);
        services.installRaftManager();
        try { // Tests choose unreleased versions of requests by this field.
            var unstable = KafkaConfig.class.getDeclaredField("unstableApiVersionsEnabled");
            unstable.setAccessible(true);
            unstable.set(s.brokerConfig(), false);
        } catch (ReflectiveOperationException | IllegalArgumentException e) {
            run.notes.add(e.toString());
        }
        run.nodes.add(this);
    }

    public int port(String listener) {
        Integer p = ports.get(listener.toUpperCase(Locale.ROOT));
        if (p == null)
            throw new org.apache.kafka.common.KafkaException("no port for listener " + listener);
        return p;
    }

    int controllerPort() {
        return port(shared.brokerConfig().controllerListenerNames().get(0));
    }

    public void startController(CompletableFuture<Integer> port) {
        synchronized (this) {
            if (process == null) launch(combined, port);
            controller = true;
        }
        await(
                () -> {
                    try (Socket s = new Socket("localhost", controllerPort())) {
                        return true;
                    } catch (IOException e) {
                        return false;
                    }
                });
    }

    public void startBroker() {
        synchronized (this) {
            if (process != null && !hasBrokerRole) stop(false);
            if (process == null) launch(true, null);
        }
        await(() -> ready.toFile().length() > 0);
        broker = true;
    }

    /** A combined process cannot stop only its broker, so it starts again as a controller. */
    public synchronized void stopBroker(boolean kill) {
        boolean teardown = Thread.currentThread().getName().startsWith("kafka-cluster-test-kit-");
        if (broker)
            imageAtStop =
                    shared.brokerConfig().controlledShutdownEnable() ? null : metadata.image();
        broker = false;
        if (combined && teardown || !hasBrokerRole) return;
        stop(kill);
        if (!combined || !controller) return;
        launch(false, null);
        if (kill) return;
        // Kafka's controller never pauses, so the other brokers learn of the stop at once.
        long end = System.currentTimeMillis() + 10_000;
        for (Node other : List.copyOf(run.nodes)) {
            while (other.broker
                    && other.metadata.cache.hasAliveBroker(id)
                    && System.currentTimeMillis() < end) Fakes.sleep(40);
        }
    }

    public synchronized void stopController() {
        controller = false;
        stop(false);
    }

    private void await(java.util.function.BooleanSupplier ok) {
        long end = System.currentTimeMillis() + 90_000;
        while (!ok.getAsBoolean()) {
            Process p = process;
            if (p == null || !p.isAlive()) {
                process = null;
                throw new IllegalStateException("the node did not start: " + lastLine());
            }
            if (System.currentTimeMillis() > end)
                throw new IllegalStateException("the node is not ready: " + lastLine());
            Fakes.sleep(40);
        }
    }

    private String lastLine() {
        try {
            List<String> l = Files.readAllLines(log);
            return l.isEmpty() ? "" : l.get(l.size() - 1);
        } catch (IOException e) {
            return e.toString();
        }
    }

    synchronized void stop(boolean kill) {
        Process p = process;
        if (p == null) return;
        process = null;
        boolean interrupted = Thread.interrupted();
        try {
            if (!p.isAlive())
                run.notes.add(
                        "node " + id + " had ended with " + p.exitValue() + ": " + lastLine());
            if (kill) p.destroyForcibly();
            else p.destroy();
            if (!p.waitFor(45, TimeUnit.SECONDS)) {
                run.notes.add("node " + id + " did not stop in 45 s");
                p.destroyForcibly().waitFor();
            } else if (!kill && p.exitValue() != 0)
                run.notes.add("node " + id + " exit " + p.exitValue() + ": " + lastLine());
        } catch (InterruptedException e) {
            p.destroyForcibly();
            interrupted = true;
        }
        LIVE.remove(p);
        if (interrupted) Thread.currentThread().interrupt();
    }

    private void launch(boolean withBroker, CompletableFuture<Integer> firstPort) {
        try {
            NodeSettings settings = new NodeSettings(this, withBroker);
            // The voters are known only when every controller has told its port.
            if (firstPort != null) firstPort.complete(controllerPort());
            settings.fillInVoters();
            metadataDir = settings.metadataDir();
            Path file = run.dir.resolve("node-" + id + ".properties");
            settings.write(file);
            Files.deleteIfExists(ready);
            metrics.register();
            boolean patched = !settings.principals.isEmpty();
            List<String> command =
                    new ArrayList<>(
                            List.of(
                                    System.getProperty(patched ? "shim.patched" : "shim.moldau"),
                                    "serve",
                                    "--config",
                                    file.toString()));
            if (withBroker) command.addAll(List.of("--port-file", ready.toString()));
            ProcessBuilder builder = new ProcessBuilder(command);
            builder.environment().putAll(settings.principals);
            builder.redirectErrorStream(true)
                    .redirectOutput(ProcessBuilder.Redirect.appendTo(log.toFile()));
            // Until its start has returned, a child holds all sockets of this JVM, also the one
            // with which another thread has just reserved the port of its node.
            synchronized (Node.class) {
                process = builder.start();
            }
            LIVE.add(process);
            hasBrokerRole = withBroker;
        } catch (Exception e) {
            throw new IllegalStateException("the shim could not start node " + id, e);
        }
    }
}
