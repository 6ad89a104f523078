package control

import (
	"context"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// keepControllerRegistered registers this controller with the active controller (KIP-919), and
// registers it again if the registration is lost. It returns when ctx is done. It must be
// called after the first metadata image is available.
//
// The active controller raises a feature level only if all registered controllers support it.
func (p *Plane) keepControllerRegistered(ctx context.Context) {
	req := p.controllerRegistrationRequest()
	backoff := peer.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Minute} // As in Kafka.
	accepted, replaced := false, kafkaid.ID{}
	for {
		_, moved := p.images.Applied()
		im := p.images.Newest()
		var registered kafkaid.ID
		if c, ok := im.Controller(req.ControllerID); ok {
			registered = c.Incarnation
		}
		var retry <-chan time.Time
		switch {
		case registered == req.IncarnationID:
			accepted, replaced = false, registered
		case replaced == req.IncarnationID && registered != (kafkaid.ID{}):
			// Another controller with the same id has replaced this controller's registration. Wait a
			// minute before registering again, or the two would overwrite each other's registration
			// without pause.
			p.log.Error("another controller runs with the node.id of this one: give each node a unique id",
				slog.Int("node_id", int(req.ControllerID)), runbook.WrongSetting.Attr())
			replaced = registered
			moved, retry = nil, time.After(time.Minute)
		case accepted && registered == replaced:
			// The registration was accepted, but this node's metadata does not show it yet. Keep waiting.
		case im.MetadataVersion() >= metadata.Level37IV0:
			replaced = registered
			if err := p.Controller.register(ctx, req); err != nil {
				p.log.Debug("the active controller did not register this controller", slog.Any("err", err))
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

func (c *Controller) register(ctx context.Context, req *kmsg.ControllerRegistrationRequest) error {
	resp, err := c.Send(ctx, req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.ControllerRegistrationResponse).ErrorCode)
}

// controllerRegistrationRequest returns the request that registers this controller's endpoints and
// supported features with the active controller.
func (p *Plane) controllerRegistrationRequest() *kmsg.ControllerRegistrationRequest {
	req := &kmsg.ControllerRegistrationRequest{ControllerID: p.dir.Meta.NodeID, IncarnationID: datadir.NewID()}
	for _, ep := range p.settings.KRaft(p.dir.Meta.DirectoryID).Endpoints {
		l := kmsg.NewControllerRegistrationRequestListener()
		l.Name, l.Host, l.Port, l.SecurityProtocol = ep.Name, ep.Host, ep.Port, p.settings.ControllerProtocol(ep.Name).ID()
		req.Listeners = append(req.Listeners, l)
	}
	for name, levels := range controller.SupportedFeatures() {
		f := kmsg.NewControllerRegistrationRequestFeature()
		f.Name, f.MinSupportedVersion, f.MaxSupportedVersion = name, levels.Min, levels.Max
		req.Features = append(req.Features, f)
	}
	req.Features = append(req.Features, kmsg.ControllerRegistrationRequestFeature{Name: controller.FeatureLogReports, MaxSupportedVersion: 1})
	if p.settings.Roles.Broker {
		req.Features = append(req.Features, kmsg.ControllerRegistrationRequestFeature{Name: controller.FeatureBrokerRole, MaxSupportedVersion: 1})
	}
	return req
}
