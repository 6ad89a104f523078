package kafka.server;

/**
 * Only for javac. At run time the real interface is used, and a method that the shim lacks throws
 * AbstractMethodError.
 */
public interface KafkaBroker {}
