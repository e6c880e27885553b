package cli

import "github.com/neogan74/konsul/client/wire"

// pointFlag is the value of a flag that selects a state of the history, by an index or a time.
type pointFlag struct{ *wire.Point }

// Set implements pflag.Value.
func (f pointFlag) Set(text string) (err error) {
	*f.Point, err = wire.ParsePoint(text)
	return err
}

// Type implements pflag.Value.
func (pointFlag) Type() string { return "index|time" }
