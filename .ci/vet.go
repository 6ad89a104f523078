// This program has the analyzers of go vet. It reads all packages as source, where go vet compiles them first.
// For a platform without a build cache, that saves most of the time.
package main

import (
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() { multichecker.Main(vet.Suite...) }
