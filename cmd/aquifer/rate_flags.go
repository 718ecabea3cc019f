package main

import (
	"fmt"

	"github.com/aquifer-fleet/aquifer/node"
)

// rateFlag is a rate in requests a second.
type rateFlag float64

// UnmarshalText accepts the forms of the YAML file.
func (f *rateFlag) UnmarshalText(text []byte) error {
	rps, err := node.ParseRate(string(text))
	*f = rateFlag(rps)
	return err
}

// rpmFlag is the value of --rpm.
type rpmFlag struct {
	rate string // as --rps and the YAML file spell it
	rps  rateFlag
}

// UnmarshalText accepts a number of requests a minute.
func (f *rpmFlag) UnmarshalText(text []byte) error {
	f.rate = string(text) + "/min"
	if err := f.rps.UnmarshalText([]byte(f.rate)); err != nil || f.rps <= 0 {
		return fmt.Errorf("must be a positive number of requests a minute, got %q", text)
	}
	return nil
}
