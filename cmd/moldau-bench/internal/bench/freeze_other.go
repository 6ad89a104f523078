//go:build !unix

package bench

import (
	"errors"
	"fmt"
)

func (p *brokerProcess) freeze() error {
	return fmt.Errorf("freezing %s: %w", p.name, errors.ErrUnsupported)
}

func (p *brokerProcess) thaw() error { return p.freeze() }
