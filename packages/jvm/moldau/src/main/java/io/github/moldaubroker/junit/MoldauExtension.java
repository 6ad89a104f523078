package io.github.moldaubroker.junit;

import io.github.moldaubroker.Moldau;
import io.github.moldaubroker.MoldauServer;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/**
 * A JUnit 6 extension that resolves parameters of the type {@link Moldau}.
 *
 * <p>Each test gets a new broker, which it shares with its {@code BeforeEach} and {@code AfterEach}
 * methods. If the constructor or a {@code BeforeAll} method asks for a broker, all tests of the
 * class share that one. All brokers run in one process. A failed test prints the last lines of its
 * broker's log, and what the clients did.
 */
public final class MoldauExtension implements ParameterResolver, AfterEachCallback {
  private static final Namespace NAMESPACE = Namespace.create(MoldauExtension.class);

  private final Moldau.Builder options;

  /** For {@code @ExtendWith}: one broker with the defaults. */
  public MoldauExtension() {
    this(Moldau.builder());
  }

  /** For {@code @RegisterExtension}: clusters with these options. */
  public MoldauExtension(Moldau.Builder options) {
    this.options = options;
  }

  @Override
  public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
    return parameter.getParameter().getType() == Moldau.class;
  }

  @Override
  public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
    // JUnit closes what a store holds when the store's context ends.
    var root = context.getRoot().getStore(NAMESPACE);
    var server =
        root.computeIfAbsent(MoldauServer.class, _ -> MoldauServer.start(), MoldauServer.class);
    return context.getStore(NAMESPACE).computeIfAbsent(this, _ -> options.start(server));
  }

  @Override
  public void afterEach(ExtensionContext context) {
    Moldau broker = context.getStore(NAMESPACE).get(this, Moldau.class);
    if (broker != null && context.getExecutionException().isPresent()) {
      System.err.println("Moldau's log:\n" + broker.log() + "\n" + broker.story());
    }
  }
}
