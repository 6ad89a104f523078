// Package storetest has the tests that every implementation of [objectstore.Store] must pass.
package storetest

import (
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
)

// Run runs the checks of `moldau remote check`, and some more, on an empty store.
func Run(t *testing.T, s objectstore.Store) {
	ctx := t.Context()
	if err := objectstore.Check(ctx, s, func(string, time.Duration) {}); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"", "../x", "a//b", "a/", ".hidden", "a b"} {
		if objectstore.PutBytes(ctx, s, key, nil) == nil {
			t.Errorf("the key %q was accepted", key)
		}
	}
	if s.Put(ctx, "short", strings.NewReader("abc"), 4) == nil {
		t.Error("a body that is too short was accepted")
	}
	for _, content := range []string{"first", "2nd"} {
		if err := objectstore.PutBytes(ctx, s, "k", []byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	got, err := objectstore.GetAll(ctx, s, "k")
	if all, _ := s.List(ctx, "", "", 0); string(got) != "2nd" || len(all) != 1 {
		t.Errorf("got %q, %v and the objects %v", got, err, all)
	}
}
