//go:build race

package slow

const hasRaceDetector = true
