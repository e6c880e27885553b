package ui

import (
	"net/url"

	"github.com/neogan74/konsul/api/internal/sse"
	"github.com/neogan74/konsul/api/service/watches"
	"github.com/neogan74/konsul/client/wire"
)

// eventsPattern is the route of the event stream. A script reads its errors, so they are JSON.
const eventsPattern = "/activity/events"

func activityPage(c *call) error {
	return c.page("activity", "Activity", data{"Prefix": url.QueryEscape(unquote(c.get("prefix")))})
}

// events streams the changes of keys until the user signs out.
func events(c *call) error {
	from, err := c.number("from")
	if err != nil {
		return err
	}
	ctx, cancel := c.untilSignOut()
	defer cancel()
	o := watches.Options{Subject: watches.Prefix, Name: c.get("prefix"), From: wire.Point{Index: from}, Resume: c.get("from") != ""}
	w, err := c.ui.svc.Watches.Start(ctx, c.Caller(), o)
	if err != nil {
		return err
	}
	defer w.Close()
	c.ui.events.Send(c.Request, w, sse.Options{})
	return nil
}
