package broker

import (
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/node"
	"github.com/moldau-broker/moldau/broker/internal/settings"
)

// ErrAbort can be passed as the cause when canceling Run's context (see
// context.WithCancelCause). The broker then stops without waiting for other brokers to take
// over its partitions. The next startup checks the logs as it would after a crash.
var ErrAbort = node.ErrAbort

// These errors of New and Run can be told apart with errors.As. Each message says
// what to do.
type (
	// A SettingError says which broker setting is invalid (Name, Value), and how to correct it (Mend). Value is
	// empty if it could not be parsed.
	SettingError = settings.Error
	// A ForeignDirectoryError means that a data directory belongs to another node or cluster.
	ForeignDirectoryError = datadir.ForeignDirectoryError
	// A NotEmptyError means that a data directory is not formatted but contains unrelated files.
	NotEmptyError = datadir.NotEmptyError
	// A MetaPropertiesError means that a data directory has a metadata log, but no usable file meta.properties.
	MetaPropertiesError = datadir.MetaPropertiesError
)
