package browser

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/test/harness"
)

// The window is higher than every picture. A screenshot directly after a resize can have parts
// that are not painted yet.
const (
	windowWidth  = 1200
	windowHeight = 1400
)

var (
	picturesDir = flag.String("pictures", "", "directory for the screenshots of TestPictures")
	trafficTime = flag.Duration("traffic", 0, "duration of the traffic before the first screenshot")
	maxLatency  = flag.Duration("max-latency", 25*time.Millisecond,
		"highest write latency (99th percentile) that the picture of the overview may show")
)

// TestPictures takes the screenshots of the documents. On an idle machine, in this directory:
//
//	go test -run TestPictures -pictures ../../../docs/pictures -traffic 165s
//
// Without -pictures it only visits the pages, so that a change of the console cannot break this
// command unnoticed.
func TestPictures(t *testing.T) {
	harness.Parallel(t)
	s := startShop(t)
	// The pictures must not depend on the theme of the desktop.
	s.ok(chromedp.Call(s.tab, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: "light"}},
	}))
	s.ok(run(s.console, chromedp.EmulateViewport(windowWidth, windowHeight)))
	s.signIn(s.maria)
	// An open overview refreshes itself, and the browser would compete with the nodes.
	s.open("keys", "shop/")
	s.startTraffic()
	s.editConfiguration(*trafficTime)

	s.open("", "The cluster is healthy")
	if *picturesDir != "" {
		require.NoError(t, s.checkOverview(*maxLatency), "no picture was written")
	}
	s.picture("overview")
	require.Error(t, s.checkOverview(0), "every write takes longer than 0 s")
	s.open("keys/history?key=shop/shipping/rates.json", "by maria")
	s.picture("history")
	s.open("keys?prefix=shop/storefront/", "Announce free shipping")
	s.picture("keys")
	s.open("backups", "s3://")
	s.submit("Take a backup", "Restore this backup")
	s.open("backups", "complete")
	s.picture("backups")

	s.apply(s.deploy, badConfig, "Tune the database settings")
	s.report("app-1", "checkout", "critical", "503: cannot connect to db.staging")
	s.report("app-2", "checkout", "critical", "503: cannot connect to db.staging")
	s.report("app-3", "checkout", "critical", "503: cannot connect to db.staging")
	s.report("app-2", "cart", "warning", "429: too many requests")
	s.open("", "One service is down")
	require.ErrorContains(t, s.checkOverview(time.Hour), "One service is down")
	s.pictureAbove("outage", ".facts + h2")
	s.open("nodes/node?name=app-2", "checkout")
	s.picture("node")
	s.open("activity", "Show the difference")
	s.pictureAbove("activity", ".changes > li:nth-child(5)")
	s.follow(".changes .actions a", "Undo this change?")
	s.picture("change")
}

// checkOverview returns an error if the open overview shows a problem, or a write latency above
// the limit. It stops the refresh, so that a screenshot has the figures that were checked.
func (c *console) checkOverview(limit time.Duration) error {
	c.Helper()
	c.js(`window.fetch = () => new Promise(() => {})`)
	problems := c.js(`return all('.notice:not(.good), #services-down, #services-degraded')
		.filter(e => e.checkVisibility()).map(e => e.innerText)`)
	if problems != "" {
		return fmt.Errorf("the overview shows a problem: %s", problems)
	}
	shown := c.js(`return all('figure').find(e => e.innerText.startsWith('Write latency'))
		.querySelector('strong').innerText`)
	latency, err := time.ParseDuration(shown + "ms")
	if err != nil {
		return fmt.Errorf("the overview shows no write latency: %w", err)
	}
	if latency > limit {
		return fmt.Errorf("the write latency is %s, above %s: use an idle machine", latency, limit)
	}
	return nil
}

// picture saves the open page without its footer.
func (c *console) picture(name string) {
	c.Helper()
	c.pictureAbove(name, "footer")
}

// pictureAbove saves the part of the open page above the first element that matches a selector.
func (c *console) pictureAbove(name, selector string) {
	c.Helper()
	top := c.js(`return Math.floor($(a).getBoundingClientRect().top)`, selector)
	if *picturesDir == "" {
		return
	}
	height, err := strconv.ParseFloat(top, 64)
	require.NoError(c, err)
	require.Less(c, height, float64(windowHeight))
	png, err := chromedp.Call(c.tab, page.CaptureScreenshot, page.CaptureScreenshotParams{
		Clip: &page.Viewport{Width: windowWidth, Height: height, Scale: 1},
	})
	require.NoError(c, err)
	require.NoError(c, os.WriteFile(filepath.Join(*picturesDir, name+".png"), png.Data, 0o600))
}
