package restore

import "io"

// A FactWriter is an output that also collects results as named values, for scripts. The functions of this package
// always write a text report, and also call AddFact if their output is a FactWriter.
type FactWriter interface {
	io.Writer
	AddFact(name string, value any)
}

func addFact(out io.Writer, name string, value any) {
	if w, ok := out.(FactWriter); ok {
		w.AddFact(name, value)
	}
}
