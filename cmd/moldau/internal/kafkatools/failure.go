package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
)

// javaException represents the Java exception that Kafka's tool would throw. It includes the class
// name because some scripts search the output for exception names.
type javaException struct {
	class   string // Fully qualified Java class name.
	message string
}

func (f *javaException) Error() string { return f.message }

// String formats the exception as Java does.
func (f *javaException) String() string {
	if f.message == "" {
		return f.class
	}
	return f.class + ": " + f.message
}

// newIllegalArgumentException returns an error that represents Java's IllegalArgumentException.
func newIllegalArgumentException(message string) error {
	return &javaException{"java.lang.IllegalArgumentException", message}
}

// errorsPackage is the Java package with an exception for each error code.
const errorsPackage = "org.apache.kafka.common.errors."

// exceptionNames maps Kafka error names to Java exception names. It lists only the exceptions whose
// name cannot be derived from the error name.
var exceptionNames = map[string]string{
	"TOPIC_ALREADY_EXISTS":       "TopicExistsException",
	"INVALID_TOPIC_EXCEPTION":    "InvalidTopicException",
	"INVALID_CONFIG":             "InvalidConfigurationException",
	"MESSAGE_TOO_LARGE":          "RecordTooLargeException",
	"RECORD_LIST_TOO_LARGE":      "RecordBatchTooLargeException",
	"REQUEST_TIMED_OUT":          "TimeoutException",
	"CORRUPT_MESSAGE":            "CorruptRecordException",
	"NOT_LEADER_FOR_PARTITION":   "NotLeaderOrFollowerException",
	"NON_EMPTY_GROUP":            "GroupNotEmptyException",
	"UNSUPPORTED_SASL_MECHANISM": "UnsupportedSaslMechanismException",
	"NETWORK_EXCEPTION":          "DisconnectException",

	"DELEGATION_TOKEN_AUTH_DISABLED":       "DelegationTokenDisabledException",
	"DELEGATION_TOKEN_REQUEST_NOT_ALLOWED": "UnsupportedByAuthenticationException",
}

// exceptionForErrorCode returns the Java exception for a Kafka error code. If message is empty, the
// code's default description is used.
func exceptionForErrorCode(known *kerr.Error, message string) *javaException {
	f := &javaException{message: cmp.Or(message, known.Description)}
	if name, ok := exceptionNames[known.Message]; ok {
		f.class = errorsPackage + name
		return f
	}
	var name strings.Builder
	for word := range strings.SplitSeq(strings.TrimSuffix(known.Message, "_FAILED"), "_") {
		name.WriteString(word[:1] + strings.ToLower(word[1:]))
	}
	f.class = errorsPackage + name.String() + "Exception"
	return f
}

// toJavaException returns the exception that Kafka's tool would throw for an error.
func toJavaException(err error) *javaException {
	if f, ok := errors.AsType[*javaException](err); ok {
		return f
	}
	if refused, ok := errors.AsType[*client.BrokerError](err); ok {
		return exceptionForErrorCode(refused.Err, refused.Message)
	}
	if client.IsTLSError(err) {
		return &javaException{errorsPackage + "SslAuthenticationException", err.Error()}
	}
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		_, message, _ := strings.Cut(err.Error(), kerr.SaslAuthenticationFailed.Error()+": ") // franz-go appends the broker's message.
		return exceptionForErrorCode(kerr.SaslAuthenticationFailed, message)
	}
	if known, ok := errors.AsType[*kerr.Error](err); ok {
		return exceptionForErrorCode(known, "")
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return &javaException{errorsPackage + "TimeoutException", "The request timed out."}
	}
	if path, ok := errors.AsType[*os.PathError](err); ok && errors.Is(err, fs.ErrNotExist) {
		return &javaException{"java.nio.file.NoSuchFileException", path.Path}
	}
	return &javaException{"java.lang.RuntimeException", err.Error()}
}
