package scenario

import (
	"sync"
)

// answeredVersions records in which versions the broker answered, and whether each answer was
// well-formed. It is safe for concurrent use.
type answeredVersions struct {
	mu       sync.Mutex
	versions map[[2]int16]Version
}

// Version is one version of an API, and how the broker answered in it.
type Version struct {
	Version  int16 `json:"version"`
	Answered bool  `json:"answered,omitempty"`
	Unsound  bool  `json:"unsound,omitempty"` // A response could not be decoded or had extra bytes.
}

// record records an answer. err says why it could not be decoded; nil if it could.
func (a *answeredVersions) record(key, version int16, err error) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.versions == nil {
		a.versions = make(map[[2]int16]Version)
	}
	v := a.versions[[2]int16{key, version}]
	v.Answered, v.Unsound = true, v.Unsound || err != nil
	a.versions[[2]int16{key, version}] = v
}

// mostVersions bounds the list for a broker that advertises thousands of versions.
const mostVersions = 256

// between returns the versions from lo to hi.
func (a *answeredVersions) between(key, lo, hi int16) []Version {
	a.mu.Lock()
	defer a.mu.Unlock()
	var all []Version
	for v := int(lo); v <= int(hi) && len(all) < mostVersions; v++ { // An int16 could not pass the highest.
		one := a.versions[[2]int16{key, int16(v)}]
		one.Version = int16(v)
		all = append(all, one)
	}
	return all
}
