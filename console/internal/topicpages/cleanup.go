package topicpages

import (
	"math"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
	"oncelog/survey"
)

// cleanupColumn shows a dash if the user may not read the topic's settings.
func cleanupColumn(title string, cell func(*survey.Cleanup) g.Node) ui.Column[survey.Topic] {
	return ui.Column[survey.Topic]{Title: title, Numeric: true, Cell: func(t survey.Topic) g.Node {
		if t.Cleanup == nil {
			return ui.Number(-1)
		}
		return cell(t.Cleanup)
	}}
}

func retention(c *survey.Cleanup) g.Node { return limits(c.Retention) }

func limits(l survey.Limits) g.Node {
	// Some clients write the largest number for "forever", which no Duration can hold.
	hasAge := l.Millis >= 0 && l.Millis < math.MaxInt64/int64(time.Millisecond)
	hasSize := l.Bytes >= 0 && l.Bytes < math.MaxInt64
	return g.Group{
		g.If(hasAge, ui.Duration(time.Duration(l.Millis)*time.Millisecond)),
		g.If(hasAge && hasSize, g.Text("\u00a0or\u00a0")),
		g.If(hasSize, ui.Bytes(l.Bytes)),
		g.If(!hasAge && !hasSize, g.Text("no\u00a0limit")),
	}
}

func compaction(c *survey.Cleanup) g.Node {
	if !c.Compacted {
		return ui.Muted("off")
	}
	return g.Text("on")
}

func tier(c *survey.Cleanup) g.Node {
	t := c.Tier
	if t == nil {
		return ui.Muted("off")
	}
	size := g.Text("on")
	if t.Bytes >= 0 {
		size = ui.Bytes(t.Bytes)
	}
	return g.Group{
		size, g.If(!t.Copying, badge(ui.Warn, "not copying")),
		g.If(t.Local != c.Retention, h.Div(h.Small(g.Text("local:\u00a0"), limits(t.Local)))),
	}
}
