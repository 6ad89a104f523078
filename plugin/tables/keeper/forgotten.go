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

// If the journal loses the only record of a table, the topic gets a new table. That one lacks the rows whose records
// retention has deleted, and only the old folder in the store shows it. The store is not trusted, so the new head only
// names the old folder for the operator, and does not take it over.

// maxForgotten bounds the size of a head.
const maxForgotten = 8

// findForgotten returns the value of plan.Head.Forgotten for a new table.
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

// readTopicID returns the topic id in a table's published metadata. It returns "" if the files are missing or corrupt.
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
