package settings

// The file descriptors of the process are shared out, so that no user of them can take those of another:
//
//	1/2   connections of clients (maxOpenFiles)
//	1/4   open files of logs
//	1/16  connections to the controller's listeners
//	1/16  more connections to the listener between brokers
//	1/16  the two HTTP listeners (package httpserver)
//	1/16  connections to other nodes, the quorum's files, checkpoints and syncs
//
// The functions return 0 if the system has no limit.

func descriptorsForLogs() int { return maxOpenFiles() / 2 }

// descriptorsForNodes is enough for a small cluster, also with a very low limit.
func descriptorsForNodes() int { return max(maxOpenFiles()/8, min(maxOpenFiles(), 32)) }
