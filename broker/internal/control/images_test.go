package control

import (
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// TestOnlyTheNewestImageIsAppliedAtStart checks that a starting node skips all but the newest of the
// metadata images that it published while catching up. The older images are out of date when the node
// loads its logs.
func TestOnlyTheNewestImageIsAppliedAtStart(t *testing.T) {
	c := NewImages(new(quota.Manager))
	shard := controller.New(controller.Config{})
	for offset := range int64(3) {
		c.publish(shard.Image(offset, 1))
	}
	first := c.StartApplying()
	next := shard.Image(3, 1)
	c.publish(next)
	if got := c.TakePending(); first.Offset != 2 || !slices.Equal(got, []*controller.Image{first, next}) {
		t.Errorf("the logs are loaded at offset %d, and %d images are applied", first.Offset, len(got))
	}
}
