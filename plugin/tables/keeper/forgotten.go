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

// If the topic __moldau_tables loses the state of a table, the table's topic gets a new table. The new table lacks the
// rows whose records retention has deleted, and only the old folder in the object store still has them. The brokers do not
// trust files that they cannot verify, so they only report the old folder to the operator, and do not reuse it.

// maxForgotten limits the folders in plan.Head.Forgotten, to keep the stored state of a table small.
const maxForgotten = 8

// findForgotten searches the object store for earlier tables of the topic that id names, and returns their folders. It leaves out
// the tables in heads, which the cluster still knows.
func (k *Keeper) findForgotten(ctx context.Context, id plan.Identity, heads plan.Heads) (folders []string, _ error) {
	var objects []objectstore.Object
	err := k.retry(ctx, func() (err error) {
		objects, err = k.Store.List(ctx, id.FolderPrefix(), "", 0) // List without a limit, because paging works only within one folder.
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

// readTopicID returns the topic id in the metadata that a table's version-hint.text names. It returns "" if a file is missing or corrupt.
func (k *Keeper) readTopicID(ctx context.Context, h *plan.Head) (string, error) {
	var text []byte
	err := k.retry(ctx, func() (err error) {
		if text, err = objectstore.GetAll(ctx, k.Store, h.HintKey()); err == nil {
			version, _ := strconv.ParseInt(string(text), 10, 64) // Invalid text gives version 0, which is not found.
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
