package walk

import "encoding/json"

// maxExampleBytes bounds an example. A few types that use each other twice can describe a huge value.
const maxExampleBytes = 16 << 10

// Example collects the JSON of an example. T is a type of the schema's language. The zero value is ready for use.
type Example[T comparable] struct {
	out    []byte
	inside map[T]bool
}

// Write appends JSON.
func (e *Example[T]) Write(text string) { e.out = append(e.out, text...) }

// Quote appends a string.
func (e *Example[T]) Quote(text string) {
	quoted, _ := json.Marshal(text) // A string has no errors.
	e.out = append(e.out, quoted...)
}

// Key begins a member of an object.
func (e *Example[T]) Key(name string) {
	if e.out[len(e.out)-1] != '{' {
		e.Write(",")
	}
	e.Quote(name)
	e.Write(":")
}

// IsInside reports whether a value of the type is being written, so that another one would begin a cycle.
func (e *Example[T]) IsInside(t T) bool { return e.inside[t] }

// Enter calls write for a value of the type. It writes null instead in a cycle, or if the example is too long.
func (e *Example[T]) Enter(t T, write func()) {
	if e.inside[t] || len(e.out) > maxExampleBytes {
		e.Write("null")
		return
	}
	if e.inside == nil {
		e.inside = map[T]bool{}
	}
	e.inside[t] = true
	write()
	delete(e.inside, t)
}

// Text returns the example, or "" if it is too long.
func (e *Example[T]) Text() string {
	if len(e.out) > maxExampleBytes {
		return ""
	}
	return string(e.out)
}
