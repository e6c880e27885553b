package client

import "github.com/neogan74/konsul/client/wire"

// Changes has the calls that list, compare, apply and undo the changes of keys.
// [Client.Changes] returns it.
type Changes struct{ client *Client }

// Changes returns the calls that list, compare, apply and undo changes of keys.
func (c *Client) Changes() Changes { return Changes{c} }

// Point selects a state of the history by one of its fields: Index, Time, or Ago, which counts back
// from the present. The zero Point selects the newest state.
type Point = wire.Point
