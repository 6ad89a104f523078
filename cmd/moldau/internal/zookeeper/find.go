package zookeeper

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
)

// FindBrokers returns the HOST:PORT of the brokers that are present in ZooKeeper and have a listener with the security
// protocol. Of our brokers it knows only the inter-broker listener. It waits for the first broker, and writes nothing.
func FindBrokers(ctx context.Context, connect, protocol string, log *slog.Logger) ([]string, error) {
	servers, chroot := parseConnect(connect)
	for attempt, warned := 0, time.Now(); ; attempt++ {
		endpoints, err := readEndpoints(ctx, servers[attempt%len(servers)], chroot)
		var found []string
		for _, endpoint := range endpoints {
			if address, ok := strings.CutPrefix(endpoint, protocol+"://"); ok {
				found = append(found, address)
			}
		}
		switch {
		case len(found) > 0:
			return found, nil
		case len(endpoints) > 0:
			return nil, fmt.Errorf("the brokers in ZooKeeper have the listeners %v, but none with %s", endpoints, protocol)
		case time.Since(warned) > warnInterval:
			warned = time.Now()
			log.Warn("no broker was found in ZooKeeper yet", slog.String("zookeeper", connect), slog.Any("err", err))
		}
		if err := retry.Sleep(ctx, runInterval); err != nil {
			return nil, err
		}
	}
}

// readEndpoints returns PROTOCOL://HOST:PORT for each listener that a broker of ours or of Apache Kafka shows.
func readEndpoints(ctx context.Context, server, chroot string) (endpoints []string, err error) {
	s, err := openSession(ctx, server, chroot, sessionTimeout)
	if err != nil {
		return nil, err
	}
	defer s.close()
	ours, err := s.readOthers()
	for _, p := range ours {
		if p.Cluster != "" && p.Endpoint != "" {
			endpoints = append(endpoints, p.Endpoint)
		}
	}
	if len(endpoints) > 0 {
		return endpoints, nil
	}
	folder := path.Join(chroot, "brokers", "ids")
	ids, _, kafkaErr := s.conn.Children(folder)
	for _, id := range ids {
		var b struct {
			Endpoints []string          `json:"endpoints"`
			Protocols map[string]string `json:"listener_security_protocol_map"`
		}
		_, kafkaErr = s.read(path.Join(folder, id), &b)
		for _, endpoint := range b.Endpoints {
			listener, address, _ := strings.Cut(endpoint, "://")
			endpoints = append(endpoints, b.Protocols[listener]+"://"+address)
		}
	}
	return endpoints, errors.Join(err, kafkaErr)
}
