//go:build unix

package settings

import (
	"testing"
)

func TestOneAddressCannotTakeAllFileDescriptors(t *testing.T) {
	limits, err := parseConnLimits(t.Context(), nil, nil)
	if err != nil || limits.MaxConnections != maxOpenFiles() || limits.MaxConnectionsPerIP <= 0 || limits.MaxConnectionsPerIP >= limits.MaxConnections {
		t.Errorf("the default limits are %+v (error %v) for %d file descriptors", limits, err, maxOpenFiles())
	}
}
