//go:build !race

package slow

const hasRaceDetector = false
