package keeper

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

// The journal can lose the only record of a table. Its topic then gets a new one, which lacks the rows of the records that
// retention has deleted. Only the store shows that. It is not trusted, so the old table is named, and not taken over.

// maxForgotten bounds the size of a head.
const maxForgotten = 8

// findForgotten returns the value of plan.Head.Forgotten for a new table.
func (k *Keeper) findForgotten(ctx context.Context, id plan.Identity, heads plan.Heads) (folders []string, _ error) {
	var objects []objectstore.Object
	err := k.retry(ctx, func() (err error) {
		objects, err = k.Store.List(ctx, id.FolderPrefix(), "", 0) // Only one folder can be listed in pages.
		return err
	})
	if err != nil && !errors.Is(err, objectstore.ErrNotFound) {
		return nil, err
	}
	for _, h := range heads {
		if h.Name == id.Name {
			hint := h.HintKey()
			objects = slices.DeleteFunc(objects, func(o objectstore.Object) bool { return o.Key == hint })
		}
	}
	for _, o := range objects {
		if other, ok := id.NamesakeWithHint(o.Key); ok && len(folders) < maxForgotten {
			if topicID, err := k.readTopicID(ctx, other); err != nil {
				return nil, err
			} else if topicID == id.TopicID {
				folders = append(folders, other.Folder())
			}
		}
	}
	return folders, nil
}

// readTopicID reads a table as a reader without a catalog does. It returns "" if the files are missing or damaged.
func (k *Keeper) readTopicID(ctx context.Context, h *plan.Head) (string, error) {
	var text []byte
	err := k.retry(ctx, func() (err error) {
		if text, err = objectstore.GetAll(ctx, k.Store, h.HintKey()); err == nil {
			version, _ := strconv.ParseInt(string(text), 10, 64) // No file has the version 0.
			text, err = objectstore.GetAll(ctx, k.Store, h.CopyKey(version))
		}
		if _, isTooLarge := errors.AsType[*objectstore.TooLargeError](err); isTooLarge || errors.Is(err, objectstore.ErrNotFound) {
			return nil
		}
		return err
	})
	if m, invalid := iceberg.DecodeMetadata(text); invalid == nil {
		return m.Properties[plan.TopicIDProperty], err
	}
	return "", err
}
