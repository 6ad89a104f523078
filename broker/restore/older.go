package restore

import (
	"context"
	"errors"

	"github.com/moldau-broker/moldau/logstore/remote"
)

// historyOfFirstRelease corrects the history of a tiered partition in a restore point of release 0.1.0. Such a restore point does not have the leader
// epoch of the tiered records. That release also deleted objects that restore points needed, in any generation.
func (t tieredPart) historyOfFirstRelease(ctx context.Context, h remote.History) (remote.History, error) {
	h.Epoch = -1
	err := t.Retry(ctx, func() error {
		newest, err := t.folder.NewestLedger(ctx)
		if err == nil {
			h.Start = max(h.Start, newest.Deleted)
		} else if errors.Is(err, remote.ErrNoLedger) {
			return nil
		}
		return err
	})
	return h, err
}
