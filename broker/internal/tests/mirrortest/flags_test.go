package mirrortest

import "flag"

var (
	logBytes   = flag.Int("mirror.log", 5000, "how many bytes of the brokers' log a failure prints")
	printsLog  = flag.Bool("mirror.print", false, "print all that the brokers of a seed have logged, to compare two runs")
	manyTopics = flag.Int("mirror.topics", 300, "the topics of trap 23")
	firstSeed  = flag.Uint64("mirror.first", 1, "the first seed of the simulation")
	seeds      = flag.Uint64("mirror.seeds", 4, "how many seeds to play")
	drawnSeeds = flag.Uint64("mirror.drawn", 0, "how many seeds TestDrawnCorruption runs, from -mirror.first on")
	order      = flag.Int("mirror.order", 0, "another number plays the same faults with another order of the goroutines")
	plant      = flag.Bool("mirror.faults", false, "build the simulation with planted faults, and expect it to find each")
)
