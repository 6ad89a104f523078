package vfs

// shareWithGroup does nothing, because a file on Windows inherits the access control list of its directory.
func shareWithGroup(string) {}
