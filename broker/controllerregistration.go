package broker

import (
	"context"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// keepControllerRegistered registers this controller with the active controller (KIP-919), and
// again if the registration is lost. It returns when ctx ends. There must be an image.
//
// The active controller raises a feature level only if all registered controllers support it.
func (r *runningNode) keepControllerRegistered(ctx context.Context) {
	req := r.controllerRegistration()
	backoff := peer.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Minute} // As in Kafka.
	accepted, replaced := false, [16]byte{}
	for {
		_, moved := r.control.progress()
		im := r.control.image.Load()
		var registered [16]byte
		if c, ok := im.Controller(req.ControllerID); ok {
			registered = c.Incarnation
		}
		var retry <-chan time.Time
		switch {
		case registered == req.IncarnationID:
			accepted, replaced = false, registered
		case replaced == req.IncarnationID && registered != [16]byte{}:
			// Both would replace each other's registration for ever.
			r.log.Error("another controller runs with the node.id of this one: give each node an id of its own",
				slog.Int("node_id", int(req.ControllerID)))
			replaced = registered
			moved, retry = nil, time.After(time.Minute)
		case accepted && registered == replaced:
			// The image does not have the new registration yet.
		case im.Level() >= metadata.Level37IV0:
			replaced = registered
			if err := r.registerController(ctx, req); err != nil {
				r.log.Debug("the active controller did not register this controller", slog.Any("err", err))
				moved, retry = nil, time.After(backoff.Next())
				break
			}
			accepted = true
			backoff.Reset()
		}
		select {
		case <-moved:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

func (r *runningNode) registerController(ctx context.Context, req *kmsg.ControllerRegistrationRequest) error {
	resp, err := r.control.toController(ctx, req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.ControllerRegistrationResponse).ErrorCode)
}

// controllerRegistration tells the active controller where this one is reached, and which
// features it supports.
func (r *runningNode) controllerRegistration() *kmsg.ControllerRegistrationRequest {
	req := kmsg.NewPtrControllerRegistrationRequest()
	req.ControllerID, req.IncarnationID = r.meta.NodeID, newID()
	for _, ep := range r.settings.kraftConfig(r.meta).Endpoints {
		l := kmsg.NewControllerRegistrationRequestListener()
		l.Name, l.Host, l.Port, l.SecurityProtocol = ep.Name, ep.Host, ep.Port, plaintext
		req.Listeners = append(req.Listeners, l)
	}
	for name, levels := range supportedFeatures() {
		f := kmsg.NewControllerRegistrationRequestFeature()
		f.Name, f.MinSupportedVersion, f.MaxSupportedVersion = name, levels.Min, levels.Max
		req.Features = append(req.Features, f)
	}
	return req
}
