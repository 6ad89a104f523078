package shim;

import kafka.server.*;

import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.image.*;
import org.apache.kafka.metadata.*;
import org.apache.kafka.server.authorizer.*;
import org.apache.kafka.storage.internals.log.*;

import java.io.*;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.util.*;

/** What the fakes of Kafka's internals share. */
final class Fakes {
    /** The methods of a fake, by name. */
    interface Methods {
        Object call(String method, Object[] args) throws Exception;
    }

    /**
     * The result of a method that the fake cannot answer. The test then fails with the result
     * INTERNALS.
     */
    static final Object UNKNOWN = new Object();

    private Fakes() {}

    static void sleep(long ms) {
        try {
            Thread.sleep(ms);
        } catch (InterruptedException e) {
            throw new org.apache.kafka.common.errors.InterruptException(e);
        }
    }

    /** Sends a request to a plaintext listener. */
    @SuppressWarnings("unchecked")
    static <T extends AbstractResponse> T send(int port, AbstractRequest r) throws IOException {
        RequestHeader h = new RequestHeader(r.apiKey(), r.version(), "shim", 1);
        ByteBuffer b = r.serializeWithHeader(h);
        try (Socket s = new Socket("localhost", port)) {
            s.setSoTimeout(30000);
            s.getOutputStream()
                    .write(
                            ByteBuffer.allocate(4 + b.remaining())
                                    .putInt(b.remaining())
                                    .put(b)
                                    .array());
            DataInputStream in = new DataInputStream(s.getInputStream());
            return (T)
                    AbstractResponse.parseResponse(ByteBuffer.wrap(in.readNBytes(in.readInt())), h);
        }
    }
}
