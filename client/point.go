package client

import "github.com/neogan74/konsul/client/wire"

// Point selects a state of the history by one of its fields: Index, Time, or Ago, which counts back
// from the present. The zero Point selects the newest state.
type Point = wire.Point
