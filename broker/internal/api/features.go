package api

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// serveUpdateFeatures serves UpdateFeatures (57), versions 0 to 2. It changes the finalized
// levels of features. From version 2 on, there is only one error for all features.
func serveUpdateFeatures(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.UpdateFeaturesRequest) (*kmsg.UpdateFeaturesResponse, error) {
	resp := req.ResponseKind().(*kmsg.UpdateFeaturesResponse)
	if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationAlter) {
		resp.ErrorCode, resp.ErrorMessage = kerr.ClusterAuthorizationFailed.Code, authorizationFailedMessage(kerr.ClusterAuthorizationFailed)
		return resp, nil
	}
	if slices.ContainsFunc(req.FeatureUpdates, asksForDynamicVoters) {
		// The quorum stores kraft.version, and the controller stores all other levels. The controller checks the
		// whole request first, because kraft.version cannot be lowered if another update fails.
		check := *req
		check.ValidateOnly = true
		if checked, err := env.updateFeatures(ctx, call, &check); err != nil || checked.ErrorCode != 0 {
			return checked, err
		}
		switch err := env.Quorum.RaiseKRaftVersion(ctx, req.ValidateOnly); {
		case errors.Is(err, kerr.InvalidUpdateVersion):
			why := strings.TrimSuffix(err.Error(), ": "+kerr.InvalidUpdateVersion.Error())
			resp.ErrorCode, resp.ErrorMessage = kerr.InvalidUpdateVersion.Code, new(controller.FeatureUpdateFailed+why)
			return resp, nil
		case errors.Is(err, kerr.NotLeaderForPartition):
			resp.ErrorCode = kerr.NotController.Code
			return resp, nil
		case err != nil:
			resp.ErrorCode = controllerErrorCode(err)
			return resp, ctx.Err()
		}
	}
	return env.updateFeatures(ctx, call, req)
}

func asksForDynamicVoters(u kmsg.UpdateFeaturesRequestFeatureUpdate) bool {
	return u.Feature == metadata.FeatureKRaftVersion && u.MaxVersionLevel > 0
}

// updateFeatures passes a request to the controller in this process.
func (e *HandlerEnv) updateFeatures(ctx context.Context, call *rpc.Request, req *kmsg.UpdateFeaturesRequest) (*kmsg.UpdateFeaturesResponse, error) {
	out, err := e.callController(ctx, call, controller.ClientRequest{Body: req})
	if err != nil {
		resp := req.ResponseKind().(*kmsg.UpdateFeaturesResponse)
		resp.ErrorCode = controllerErrorCode(err)
		return resp, ctx.Err()
	}
	return out.(*kmsg.UpdateFeaturesResponse), nil
}
