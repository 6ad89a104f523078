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
	topic := kafkaid.ID{0: 1, 15: 0xff}
	checkFrozenSetting(t, "metadata-topic-creation", 2, creationRecord(topic, time.UnixMilli(1767225600000)))
	checkFrozenSetting(t, "metadata-restart-key", 1, restartsResource(logreport.PartitionID{TopicID: topic, Partition: 65}).record("65", new("{}")))
	formattest.CheckFrozen(t, "metadata-min-isr-notes", 1, fmt.Appendln(nil, chosenResource, chosenKey, assumedKey), nil)
	formattest.CheckFrozen(t, "mirror-link", 1, []byte(formattest.Filled[config.MirrorLink]().String()), nil)
	formattest.CheckFrozen(t, "metadata-mirror-promotions", 1, fmt.Appendln(nil, promotionsResource, promotionsKey), nil)
	truncations := metadata.Truncations{formattest.Filled[metadata.Truncation]()}
	formattest.CheckFrozen(t, "metadata-truncations", 1, fmt.Appendf(nil, "%d %x\n", tagged.Truncations, truncations.Bytes()), nil)
	tags := fmt.Appendln(nil, tagged.CleanEpochs, tagged.Lossless, tagged.LossEpoch, tagged.MirrorOrigin, tagged.ShareInitOffset)
	formattest.CheckFrozen(t, "stored-tags", 1, tags, nil)
}

// checkFrozenSetting also checks that the record of each version changes the same setting.
func checkFrozenSetting(t *testing.T, name string, version int, c *metadata.ConfigRecord) {
	t.Helper()
	wantResource, wantKey := SettingOf(c)
	formattest.CheckFrozen(t, name, version, fmt.Appendln(nil, c.ResourceType, c.ResourceName, c.Name, *c.Value), func(sample []byte) error {
		var old metadata.ConfigRecord
		_, err := fmt.Sscan(string(sample), &old.ResourceType, &old.ResourceName, &old.Name)
		if resource, key := SettingOf(&old); err == nil && (resource != wantResource || key != wantKey) {
			err = fmt.Errorf("it sets %s of %v", key, resource)
		}
		return err
	})
}
