package testcluster

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/server"
)

// apiVersionLimiter is a handler that implements the MaxVersions option. It rejects requests for
// disabled APIs and for versions newer than the configured maximum.
type apiVersionLimiter struct {
	next    server.Handler
	highest func(key int16) (int16, bool)
}

// VersionLimits returns the highest version of an API to support, or false to disable the API.
type VersionLimits = func(key int16) (highest int16, ok bool)

// SetMaxVersions replaces the limits on API versions until the next reset of the cluster. A nil
// argument removes the limits. SetMaxVersions breaks all client connections, because a client sends
// ApiVersions only when it connects.
func (c *Cluster) SetMaxVersions(limits VersionLimits) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.maxVersions = limits
	for id := range c.mu.running {
		if c.nodes[id-1].forEachClientListener(clientNetwork.blockConnections); !c.mu.isCutOff {
			c.nodes[id-1].forEachClientListener(clientNetwork.allowConnections)
		}
	}
}

// dynamicVersionLimiter is a handler that applies the cluster's current version limits, if it has any.
type dynamicVersionLimiter struct {
	next server.Handler
	c    *Cluster
}

// Serve implements server.Handler.
func (s dynamicVersionLimiter) Serve(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
	s.c.mu.Lock()
	limits := s.c.mu.maxVersions
	s.c.mu.Unlock()
	if limits == nil {
		return s.next.Serve(ctx, call)
	}
	return apiVersionLimiter{s.next, limits}.Serve(ctx, call)
}

// Serve implements server.Handler.
func (l apiVersionLimiter) Serve(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
	top, ok := l.highest(call.Key)
	asksVersions := call.Key == int16(kmsg.ApiVersions)
	switch {
	case !ok:
		return rpc.Response{}, &api.UnsupportedAPIError{Key: call.Key, Version: call.Version, Min: -1, Max: -1}
	case call.Version > top && asksVersions:
		resp := kmsg.NewPtrApiVersionsResponse()
		resp.ErrorCode = kerr.UnsupportedVersion.Code
		resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: call.Key, MaxVersion: top})
		return encodeResponse(call, resp), nil
	case call.Version > top:
		return rpc.Response{}, &api.UnsupportedAPIError{Key: call.Key, Version: call.Version, Max: top}
	}
	a, err := l.next.Serve(ctx, call)
	if err != nil || !asksVersions {
		return a, err
	}
	resp, _, err := decodeResponse(call, a)
	if err != nil {
		return rpc.Response{}, err
	}
	l.removeUnsupportedVersions(resp.(*kmsg.ApiVersionsResponse))
	return encodeResponse(call, resp), nil
}

// removeUnsupportedVersions removes unsupported APIs, versions and features from a response.
func (l apiVersionLimiter) removeUnsupportedVersions(resp *kmsg.ApiVersionsResponse) {
	var kept []kmsg.ApiVersionsResponseApiKey
	for _, k := range resp.ApiKeys {
		top, ok := l.highest(k.ApiKey)
		if k.MaxVersion = min(k.MaxVersion, top); ok && k.MinVersion <= k.MaxVersion {
			kept = append(kept, k)
		}
	}
	resp.ApiKeys = kept
	// Hide the feature transaction.version if Produce v12, TxnOffsetCommit v5 or EndTxn v5 is
	// disabled (KIP-890, Kafka 4.0). A client that sees the feature expects the broker to add
	// partitions to its transactions. The broker does that only for these newer request versions.
	if !l.allowsVersion(kmsg.Produce, 12) || !l.allowsVersion(kmsg.TxnOffsetCommit, 5) || !l.allowsVersion(kmsg.EndTxn, 5) {
		const name = "transaction.version"
		resp.SupportedFeatures = slices.DeleteFunc(resp.SupportedFeatures, func(f kmsg.ApiVersionsResponseSupportedFeature) bool { return f.Name == name })
		resp.FinalizedFeatures = slices.DeleteFunc(resp.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool { return f.Name == name })
	}
}

func (l apiVersionLimiter) allowsVersion(key kmsg.Key, version int16) bool {
	top, ok := l.highest(key.Int16())
	return ok && top >= version
}
