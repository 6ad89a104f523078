package restore

import "io"

// A FactWriter is an output that also wants the results as values, for scripts. The functions of this package
// write sentences to any output, and also give facts to a FactWriter.
type FactWriter interface {
	io.Writer
	AddFact(name string, value any)
}

func addFact(out io.Writer, name string, value any) {
	if w, ok := out.(FactWriter); ok {
		w.AddFact(name, value)
	}
}
