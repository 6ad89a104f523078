package api

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestLogLevelChanges(t *testing.T) {
	for name, tc := range map[string]struct {
		op           alterOp
		validateOnly bool
		wantErr      *kerr.Error
		want         string
	}{
		"more details":     {op: alterOp{"root", 0, "DEBUG"}, want: "DEBUG"},
		"no log":           {op: alterOp{"root", 0, "FATAL"}, want: "FATAL"},
		"only validated":   {op: alterOp{"root", 0, "DEBUG"}, validateOnly: true, want: "INFO"},
		"no such level":    {op: alterOp{"root", 0, "LOUD"}, wantErr: kerr.InvalidConfig, want: "INFO"},
		"no such logger":   {op: alterOp{"kafka.log", 0, "DEBUG"}, wantErr: kerr.InvalidConfig, want: "INFO"},
		"root has a level": {op: alterOp{"root", 1, ""}, wantErr: kerr.InvalidRequest, want: "INFO"},
		"it is not a list": {op: alterOp{"root", 2, "DEBUG"}, wantErr: kerr.InvalidRequest, want: "INFO"},
	} {
		env, log := newStubbedEnv(t), new(strings.Builder)
		env.LogLevel = new(slog.LevelVar)
		env.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: env.LogLevel}))
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.ValidateOnly, req.Resources = tc.validateOnly, []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBrokerLogger, ResourceName: "1",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: tc.op.name, Op: tc.op.op, Value: &tc.op.value}},
		}}
		code := ask(t, env, req).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
		if kerr.TypedErrorForCode(code) != tc.wantErr || env.logLevelName() != tc.want || strings.Contains(log.String(), "log level changed") != (tc.want != "INFO") {
			t.Errorf("%s: error code %d, level %s, log %q; want %v and %s", name, code, env.logLevelName(), log, tc.wantErr, tc.want)
		}
	}
}
