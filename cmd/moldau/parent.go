package main

import (
	"cmp"
	"context"
	"io"
	"net"
	"strconv"

	"github.com/moldau-broker/moldau/broker"
)

// This file has what a program needs that runs the broker as its child, such as those in packages/.

// readyLine is the JSON object of --ready-json. Its fields are stable, and docs/reference/test-api.md lists them.
type readyLine struct {
	BootstrapServers string   `json:"bootstrapServers,omitzero"`
	TestAPIURL       string   `json:"testApiUrl,omitzero"`
	RegistryURLs     []string `json:"registryUrls,omitzero"`
	ConsoleURL       string   `json:"consoleUrl,omitzero"`
}

// describeAddresses returns the addresses of a broker that is ready.
func describeAddresses(b *broker.Broker) readyLine {
	line := readyLine{ConsoleURL: b.PluginURL("console")}
	if bound, ok := b.Addr().(*net.TCPAddr); ok { // A controller has no client listener.
		l := b.ClientListeners()[0]
		port := strconv.Itoa(cmp.Or(l.AdvertisedPort, bound.Port))
		line.BootstrapServers = net.JoinHostPort(cmp.Or(l.AdvertisedHost, localHost(bound)), port)
	}
	if url := b.PluginURL("registry"); url != "" {
		line.RegistryURLs = []string{url}
	}
	return line
}

// localHost returns the host by which a program on this machine reaches a listener.
func localHost(bound *net.TCPAddr) string {
	if bound.IP.IsUnspecified() {
		return "localhost"
	}
	return bound.IP.String()
}

// localURL returns the URL by which a program on this machine reaches a TCP listener without TLS.
func localURL(listener net.Addr) string {
	bound := listener.(*net.TCPAddr)
	return "http://" + net.JoinHostPort(localHost(bound), strconv.Itoa(bound.Port))
}

// cancelAtEOF returns a context that is canceled when the reader ends. Every system closes the pipes of a process
// that has ended, so this notices even a kill -9 of the parent, without polling and without code for each system.
func cancelAtEOF(ctx context.Context, r io.Reader) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		_, _ = io.Copy(io.Discard, r) // After an error, the parent cannot be watched any longer either.
	}()
	return ctx
}
