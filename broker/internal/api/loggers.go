package api

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
)

// rootLogger is the name of the node's only logger (KIP-412).
const rootLogger = "root"

// log4jLevels has the log levels that clients may set. The node logs nothing at TRACE and FATAL, so
// TRACE acts like DEBUG and FATAL turns the log off.
var log4jLevels = map[string]slog.Level{
	"TRACE": slog.LevelDebug - 4, "DEBUG": slog.LevelDebug, "INFO": slog.LevelInfo,
	"WARN": slog.LevelWarn, "ERROR": slog.LevelError, "FATAL": slog.LevelError + 4,
}

// logLevelName returns the log4j name of the node's log level.
func (e *HandlerEnv) logLevelName() string {
	for _, name := range []string{"TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"} {
		level := log4jLevels[name]
		if e.LogLevel != nil && level >= e.LogLevel.Level() ||
			e.LogLevel == nil && level >= slog.LevelDebug && e.Logger.Enabled(context.Background(), level) {
			return name
		}
	}
	return "OFF"
}

// checkLogLevelChange validates a change of this node's loggers. The error codes are Kafka's.
func (e *HandlerEnv) checkLogLevelChange(r resourceConfigChanges) *controller.APIError {
	id, refusal := parseNodeID(r.name)
	switch {
	case refusal != nil:
		return refusal
	case id != e.NodeID:
		return newConfigError(kerr.InvalidRequest, "Unexpected node id. Expected %d, but received %d", e.NodeID, id)
	case e.LogLevel == nil:
		return newConfigError(kerr.InvalidRequest, "This broker's loggers have no levels of their own.")
	}
	for _, o := range r.ops {
		switch {
		case o.Op != kmsg.IncrementalAlterConfigOpSet && o.Op != kmsg.IncrementalAlterConfigOpDelete:
			return newConfigError(kerr.InvalidRequest, "The level of a logger can only be set.")
		case o.Key != rootLogger:
			return newConfigError(kerr.InvalidConfig, "Logger %s does not exist! The only logger is %s.", o.Key, rootLogger)
		case o.Op == kmsg.IncrementalAlterConfigOpDelete:
			return newConfigError(kerr.InvalidRequest, "The level of the root logger cannot be removed.")
		}
		if _, ok := log4jLevels[*o.Value]; !ok {
			return newConfigError(kerr.InvalidConfig, "%s is not a log level. Use one of %s.", *o.Value, strings.Join(slices.Sorted(maps.Keys(log4jLevels)), ", "))
		}
	}
	return nil
}

// changeLogLevel applies a change that checkLogLevelChange has allowed. As in Kafka, it lasts until the
// node stops.
func (e *HandlerEnv) changeLogLevel(c *rpc.Conn, r resourceConfigChanges) {
	for _, o := range r.ops {
		// Log under the more detailed of the two levels, so that a client cannot hide its change.
		level, before := log4jLevels[*o.Value], e.logLevelName()
		e.LogLevel.Set(min(level, e.LogLevel.Level()))
		e.Logger.Warn("log level changed", slog.String("to", *o.Value), slog.String("principal", c.Principal))
		if e.Audit != nil {
			entry := auditlog.Entry{
				Kind: auditlog.Change, Action: kmsg.IncrementalAlterConfigs.Name(), Type: "broker_logger", Name: r.name,
				Principal: c.Principal, Address: c.Host(), Client: c.ClientID,
			}
			e.Audit.Record(*entry.SetValue(o.Key, before, *o.Value))
		}
		e.LogLevel.Set(level)
	}
}
