package settings

// maxOpenFiles returns 0, which selects the log store's default, because Windows has no file
// descriptor limit to read.
func maxOpenFiles() int { return 0 }
