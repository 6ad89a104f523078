package fetchsession

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

// mebibytes returns partitions that are charged with one MiB each.
func mebibytes(first, count int) (parts []RequestedPartition) {
	name := strings.Repeat("t", 1<<20-entryBytes)
	for i := range count {
		parts = append(parts, requestedPartition(name, int32(first+i), 0))
	}
	return parts
}

func fetchAt(t *testing.T, c *Cache, second int64, f FetchRequest) (id int32) {
	t.Helper()
	p, err := c.BeginFetch(time.Unix(second, 0), f)
	if err == nil {
		id, err = p.Finish(time.Unix(second, 0), rng)
	}
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func TestMemoryOfSessionsIsBounded(t *testing.T) {
	c := NewCache(Config{})
	expect := func(what string, second int64, f FetchRequest, cached bool) int32 {
		t.Helper()
		id := fetchAt(t, c, second, f)
		if (id != NoSession) != cached {
			t.Fatalf("%s: session id %d", what, id)
		}
		return id
	}
	id := expect("a client below its limit", 0, FetchRequest{Client: "a", Parts: mebibytes(0, 31)}, true)
	expect("a second session above the limit", 0, FetchRequest{Client: "a", Parts: mebibytes(0, 2)}, false)
	expect("growth to the limit", 0, FetchRequest{SessionID: id, Epoch: 1, Parts: mebibytes(31, 1)}, true)
	expect("growth above the limit", 0, FetchRequest{SessionID: id, Epoch: 2, Parts: mebibytes(32, 1)}, false)
	if len(c.sessions) > 0 || len(c.usage) > 0 {
		t.Fatalf("%d sessions and the usage %v remain", len(c.sessions), c.usage)
	}
	for i := range 9 {
		expect("eight clients fill the cache", 0, FetchRequest{Client: strconv.Itoa(i), Parts: mebibytes(0, 32)}, i < 8)
	}
	expect("a follower has its own memory", 0, FetchRequest{Follower: true, Parts: mebibytes(0, 64)}, true)
	expect("unused sessions make room", 121, FetchRequest{Client: "a", Parts: mebibytes(0, 1)}, true)
}

func TestOneClientCannotKeepAllSlots(t *testing.T) {
	c, got := NewCache(Config{Slots: 4}), ""
	for _, client := range "aaaaabbba" {
		if fetchAt(t, c, 0, FetchRequest{Client: string(client), Parts: []RequestedPartition{requestedPartition("t", 0, 0)}}) != NoSession {
			got += string(client)
		}
	}
	if got != "aaaabb" {
		t.Errorf("the clients %s got a session, want aaaabb", got)
	}
}
