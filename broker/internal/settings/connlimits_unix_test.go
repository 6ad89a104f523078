//go:build unix

package settings

import (
	"testing"
)

func TestOneAddressCannotTakeAllFileDescriptors(t *testing.T) {
	limits, err := parseConnLimits(t.Context(), nil, nil, maxOpenFiles())
	if err != nil || limits.MaxConnections != maxOpenFiles() || limits.MaxConnectionsPerIP <= 0 || limits.MaxConnectionsPerIP >= limits.MaxConnections {
		t.Errorf("the default limits are %+v (error %v) for %d file descriptors", limits, err, maxOpenFiles())
	}
}

func TestListenersAndLogsLeaveFileDescriptors(t *testing.T) {
	s := &Settings{}
	s.Roles.Broker = true
	broker, err := NewConnLimits(s)
	controller, err2 := ControllerConnLimits(s)
	if err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	all := 2 * maxOpenFiles()
	if taken := broker.MaxWithInterBroker + controller.MaxConnections + descriptorsForLogs(); broker.MaxWithInterBroker <= broker.MaxConnections || taken > max(all-all/8, all/4*3+64) {
		t.Errorf("they can take %d of %d descriptors, with the limits %+v and %+v", taken, all, broker.ConnLimits, controller)
	}
}
