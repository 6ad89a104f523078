// Package containers tests the container image in the ways in which users start it:
//
//   - with Testcontainers for Go, Java, Node and Python;
//   - with copies of the startup sequences of other Testcontainers modules (replays.go);
//   - with a volume;
//   - together with other containers.
//
// The package is a separate Go module, because testcontainers-go has many dependencies.
//
// The tests need a container engine and the image; "make check WHAT=containers" provides both. Begin with
// module_test.go.
//
// The behavior of a running broker is tested elsewhere: in the packages broker, compat and
// integration.
package containers
