package httpserver

import "math"

// shareOfDescriptors returns no limit, because Windows has none for descriptors.
func shareOfDescriptors() int { return math.MaxInt32 }
