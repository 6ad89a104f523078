package io.github.moldaubroker.junit;

import io.github.moldaubroker.Moldau;
import io.github.moldaubroker.MoldauServer;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/**
 * A JUnit 5 and 6 extension that resolves parameters of the type {@link Moldau}.
 *
 * <p>Each test gets a new broker, which it shares with its {@code BeforeEach} and {@code AfterEach}
 * methods. If the constructor or a {@code BeforeAll} method asks for a broker, all tests of the
 * class share that one. All brokers run in one process. A failed test prints the last lines of its
 * broker's log.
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
    var server =
        (MoldauServer)
            context
                .getRoot()
                .getStore(NAMESPACE)
                .getOrComputeIfAbsent(
                    MoldauServer.class, key -> new Resource(MoldauServer.start()), Resource.class)
                .value();
    return context
        .getStore(NAMESPACE)
        .getOrComputeIfAbsent(this, key -> new Resource(options.start(server)), Resource.class)
        .value();
  }

  @Override
  public void afterEach(ExtensionContext context) {
    Resource broker = context.getStore(NAMESPACE).get(this, Resource.class);
    if (broker != null && context.getExecutionException().isPresent()) {
      System.err.println("Moldau's log:\n" + ((Moldau) broker.value()).log());
    }
  }

  /**
   * JUnit closes this with its store: through the first interface before 5.13, then through the
   * second.
   */
  @SuppressWarnings("try")
  private record Resource(AutoCloseable value)
      implements ExtensionContext.Store.CloseableResource, AutoCloseable {
    @Override
    public void close() throws Exception {
      value.close();
    }
  }
}
