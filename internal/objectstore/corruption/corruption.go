// Package corruption has the error that a store and the formats of its objects share. Those formats are pure, so they cannot
// import package objectstore.
package corruption

import "errors"

// Err means that an object does not have the bytes that were stored. Test with errors.Is.
var Err = errors.New("the object is corrupt")
