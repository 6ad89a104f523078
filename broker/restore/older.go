package restore

import (
	"context"
	"errors"

	"github.com/moldau-broker/moldau/logstore/remote"
)

// historyOfFirstRelease adjusts h, the tiered offsets that a restore point needs, for a restore point that release 0.1.0 stored. That
// release did not store the leader epoch of the tiered records, and it deleted tiered segments even if restore points needed them.
func (t tieredPart) historyOfFirstRelease(ctx context.Context, h remote.History) (remote.History, error) {
	h.Epoch = -1
	err := t.Retry(ctx, func() error {
		newest, err := t.folder.NewestManifest(ctx)
		if err == nil {
			h.Start = max(h.Start, newest.Deleted)
		} else if errors.Is(err, remote.ErrNoManifest) {
			return nil
		}
		return err
	})
	return h, err
}
