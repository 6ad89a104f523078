//go:build !linux

package bench

import (
	"context"
	"errors"
	"io"
)

func rerunInNamespaces(context.Context, io.Writer, ...string) error {
	return errors.New("the part cut needs the network namespaces of Linux")
}
