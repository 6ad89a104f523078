package controller

import (
	"fmt"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozenJSON[storedLosses](t, "metadata-losses", 1)
	formattest.CheckFrozenJSON[storedPermit](t, "metadata-stop-permit", 1)
	formattest.CheckFrozenJSON[logreport.Restart](t, "metadata-restart", 1)
	var restored []byte
	for _, r := range formattest.Filled[Restored]().Records() {
		c := r.(*metadata.ConfigRecord)
		restored = fmt.Appendln(restored, c.ResourceType, c.ResourceName, c.Name, *c.Value)
	}
	formattest.CheckFrozen(t, "metadata-restored", 1, restored, nil)
	c := creationRecord(kafkaid.ID{0: 1, 15: 0xff}, time.UnixMilli(1767225600000))
	formattest.CheckFrozen(t, "metadata-topic-creation", 1, fmt.Appendln(nil, c.ResourceType, c.ResourceName, c.Name, *c.Value), nil)
	formattest.CheckFrozen(t, "metadata-min-isr-notes", 1, fmt.Appendln(nil, chosenResource, chosenKey, assumedKey), nil)
	formattest.CheckFrozen(t, "mirror-link", 1, []byte(formattest.Filled[config.MirrorLink]().String()), nil)
	formattest.CheckFrozen(t, "metadata-mirror-promotions", 1, fmt.Appendln(nil, promotionsResource, promotionsKey), nil)
	truncations := metadata.Truncations{formattest.Filled[metadata.Truncation]()}
	formattest.CheckFrozen(t, "metadata-truncations", 1, fmt.Appendf(nil, "%d %x\n", tagged.Truncations, truncations.Bytes()), nil)
	tags := fmt.Appendln(nil, tagged.CleanEpochs, tagged.Lossless, tagged.LossEpoch, tagged.MirrorOrigin, tagged.ShareInitOffset)
	formattest.CheckFrozen(t, "stored-tags", 1, tags, nil)
}
