package scenario

import (
	"sync"
)

// apiVersionCoverage records the API versions in which the broker responded, and whether the
// responses were well-formed. It is safe for concurrent use.
type apiVersionCoverage struct {
	mu       sync.Mutex
	versions map[[2]int16]APIVersionResult
}

// APIVersionResult is the test result for one version of an API. It records whether the broker
// responded in that version and whether the responses were well-formed.
type APIVersionResult struct {
	Version  int16 `json:"version"`
	Answered bool  `json:"answered,omitempty"`
	Unsound  bool  `json:"unsound,omitempty"` // A response could not be decoded or had extra bytes.
}

// recordResponse notes that the broker responded in the given API version. err is the decoding error,
// or nil if the response was well-formed.
func (a *apiVersionCoverage) recordResponse(key, version int16, err error) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.versions == nil {
		a.versions = make(map[[2]int16]APIVersionResult)
	}
	v := a.versions[[2]int16{key, version}]
	v.Answered, v.Unsound = true, v.Unsound || err != nil
	a.versions[[2]int16{key, version}] = v
}

// mostVersions limits the number of versions listed per API, in case a broker advertises
// thousands.
const mostVersions = 256

// resultsForVersionRange returns the recorded results for versions lo through hi of an API.
func (a *apiVersionCoverage) resultsForVersionRange(key, lo, hi int16) []APIVersionResult {
	a.mu.Lock()
	defer a.mu.Unlock()
	var all []APIVersionResult
	for v := int(lo); v <= int(hi) && len(all) < mostVersions; v++ { // An int16 counter would overflow if hi is MaxInt16.
		one := a.versions[[2]int16{key, int16(v)}]
		one.Version = int16(v)
		all = append(all, one)
	}
	return all
}
