package zookeeper

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
)

// ErrStandIn means that Moldau's stand-in answers at ZooKeeper's address. It stores nothing.
var ErrStandIn = errors.New("this is Moldau's stand-in for ZooKeeper, which does not know where the broker is")

// FindBrokers returns a HOST:PORT for each broker that is present in ZooKeeper and has a listener with the security
// protocol. It prefers the inter-broker listener. It waits for the first broker, and writes nothing.
func FindBrokers(ctx context.Context, connect, protocol string, log *slog.Logger) ([]string, error) {
	servers, chroot := parseConnect(connect)
	for attempt, warned := 0, time.Now(); ; attempt++ {
		brokers, err := readEndpoints(ctx, servers[attempt%len(servers)], chroot)
		var found []string
		for _, endpoints := range brokers {
			if i := slices.IndexFunc(endpoints, func(e string) bool { return strings.HasPrefix(e, protocol+"://") }); i >= 0 {
				found = append(found, strings.TrimPrefix(endpoints[i], protocol+"://"))
			}
		}
		switch {
		case errors.Is(err, ErrStandIn):
			return nil, err
		case len(found) > 0:
			return found, nil
		case len(brokers) > 0:
			return nil, fmt.Errorf("the brokers in ZooKeeper have the listeners %v, but none with %s", slices.Concat(brokers...), protocol)
		case time.Since(warned) > warnInterval:
			warned = time.Now()
			log.Warn("no broker was found in ZooKeeper yet", slog.String("zookeeper", connect), slog.Any("err", err))
		}
		if err := retry.Sleep(ctx, runInterval); err != nil {
			return nil, err
		}
	}
}

// Ping returns nil if one of the servers gives a session, or is Moldau's stand-in.
func Ping(ctx context.Context, connect string) (err error) {
	servers, chroot := parseConnect(connect)
	for _, server := range servers {
		var s *session
		if s, err = openVisitorSession(ctx, server, chroot); err == nil {
			s.close()
			return nil
		} else if errors.Is(err, ErrStandIn) {
			return nil
		}
	}
	return err
}

// openVisitorSession is openSession for a program that is no broker.
func openVisitorSession(ctx context.Context, server, chroot string) (*session, error) {
	s, err := openSession(ctx, server, chroot, sessionTimeout)
	if err != nil && askStandIn(ctx, server, toolQuestion) == standsIn {
		return nil, fmt.Errorf("%s: %w", server, ErrStandIn)
	}
	return s, err
}

// readEndpoints returns the listeners of each broker of ours or of Apache Kafka, as PROTOCOL://HOST:PORT.
func readEndpoints(ctx context.Context, server, chroot string) (brokers [][]string, err error) {
	s, err := openVisitorSession(ctx, server, chroot)
	if err != nil {
		return nil, err
	}
	defer s.close()
	ours, err := s.readOthers()
	for _, p := range ours {
		if p.Cluster != "" && p.Endpoint != "" {
			brokers = append(brokers, strings.Split(p.Endpoint, ","))
		}
	}
	if len(brokers) > 0 {
		return brokers, nil
	}
	folder := path.Join(chroot, "brokers", "ids")
	ids, _, kafkaErr := s.conn.Children(folder)
	for _, id := range ids {
		var b struct {
			Endpoints []string          `json:"endpoints"`
			Protocols map[string]string `json:"listener_security_protocol_map"`
		}
		_, kafkaErr = s.read(path.Join(folder, id), &b)
		var endpoints []string
		for _, endpoint := range b.Endpoints {
			listener, address, _ := strings.Cut(endpoint, "://")
			endpoints = append(endpoints, b.Protocols[listener]+"://"+address)
		}
		if len(endpoints) > 0 {
			brokers = append(brokers, endpoints)
		}
	}
	return brokers, errors.Join(err, kafkaErr)
}
