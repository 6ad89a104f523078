package zookeeper

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozenJSON[state](t, "zookeeper-state", 1)
}
