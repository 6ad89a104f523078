// Package ui has the HTML components, the style sheet and the script of the web console. It knows
// nothing about Kafka. The components escape all text. They use no inline styles or scripts, because
// the console's content security policy forbids them. Start reading at HTMLDocument.
package ui

import (
	_ "embed" // For the assets.
	"fmt"
	"hash/crc32"
	"sync"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// Root is the URL path under which the console is served.
const Root = "/console/"

var (
	//go:embed console.css
	styleSheet string
	//go:embed console.js
	script string
	//go:embed logo.svg
	logo string
)

// LookupAsset returns a static file and its media type. Both are empty if the file does not exist.
func LookupAsset(name string) (content, mediaType string) {
	switch name {
	case "console.css":
		return styleSheet, "text/css; charset=utf-8"
	case "console.js":
		return script, "text/javascript; charset=utf-8"
	case "logo.svg":
		return logo, "image/svg+xml"
	}
	return "", ""
}

var assetsChecksum = sync.OnceValue(func() uint32 { return crc32.ChecksumIEEE([]byte(styleSheet + script + logo)) })

// assetURL returns the URL of a static file. The URL contains a checksum of the static files, so it
// changes when they change. Browsers can therefore cache the file forever.
func assetURL(name string) string {
	return fmt.Sprintf("%sassets/%s?v=%x", Root, name, assetsChecksum())
}

// Page is the part of a document that differs between pages.
type Page struct {
	Title   string
	Parents []NavLink // The pages above this one.
	Badges  g.Node    // Shown beside the title.
	Actions g.Node
	Notices g.Group // The script refreshes them with an AutoRefreshRegion.
	Content g.Group
}

// NavLink is a link in a navigation menu.
type NavLink struct {
	Label, URL string
	Current    bool
	IconPath   string // SVG path data for a box of 24 by 24, or empty.
}

func (l NavLink) render() g.Node {
	return h.A(h.Href(l.URL), g.If(l.Current, h.Aria("current", "page")), g.If(l.IconPath != "", svgIcon(l.IconPath)), TruncatedText(l.Label))
}

func svgIcon(pathData string) g.Node {
	return h.SVG(h.Class("icon"), g.Attr("viewBox", "0 0 24 24"), h.Aria("hidden", "true"), g.El("path", g.Attr("d", pathData)))
}

// HTMLDocument renders a complete HTML document for a page. sections are the links in the sidebar. If
// sections is nil, as on the login page, the document has no sidebar.
func HTMLDocument(p Page, sections []NavLink, status g.Node) g.Node {
	return h.Doctype(h.HTML(h.Lang("en"),
		h.Head(
			h.Meta(h.Charset("utf-8")),
			h.Meta(h.Name("viewport"), h.Content("width=device-width, initial-scale=1")),
			h.TitleEl(TruncatedText(p.Title+" · Moldau")),
			h.Link(h.Rel("icon"), h.Href(assetURL("logo.svg"))),
			h.Link(h.Rel("stylesheet"), h.Href(assetURL("console.css"))),
			h.Script(h.Src(assetURL("console.js"))),
		),
		h.Body(g.If(sections == nil, h.Class("centered")),
			h.Header(h.Class("sidebar"),
				h.A(h.Class("skip"), h.Href("#main"), g.Text("Skip to content")),
				h.A(h.Class("brand"), h.Href(Root), h.Img(h.Src(assetURL("logo.svg")), h.Alt("")), g.Text("Moldau")),
				g.If(sections != nil, g.Group{
					h.Nav(h.Aria("label", "Sections"), g.Map(sections, NavLink.render)),
					h.Div(h.Class("status"), status,
						h.Button(h.ID("zone"), h.Class("quiet needs-script"), h.Title("Switch between local time and UTC"), g.Text("Time: UTC")),
						h.Button(h.ID("theme"), h.Class("quiet needs-script"), h.Aria("label", "Switch between light and dark"), svgIcon("M20 14a8 8 0 1 1-10-10 7 7 0 0 0 10 10z"))),
				}),
			),
			h.Main(h.ID("main"),
				g.If(len(p.Parents) > 0, h.Nav(h.Class("parents"), h.Aria("label", "Parent pages"), g.Map(p.Parents, NavLink.render))),
				h.Div(h.Class("heading"), h.H1(TruncatedText(p.Title)), p.Badges, h.Div(h.Class("actions"), p.Actions)),
				h.P(h.ID("stale"), h.Class("notice warning"), h.Role("status")),
				h.Div(h.ID("notices"), p.Notices),
				p.Content,
			),
		),
	))
}

// Tabs renders a row of tabs, which link to the different pages about one object.
func Tabs(links []NavLink) g.Node {
	return h.Nav(h.Class("tabs"), h.Aria("label", "Views"), g.Map(links, NavLink.render))
}

// AutoRefreshRegion wraps content that the console's JavaScript reloads every few seconds. A page may
// have at most one such region.
func AutoRefreshRegion(content ...g.Node) g.Node { return h.Div(h.ID("live"), g.Group(content)) }

// Section is content with a heading. Extras appear beside the heading.
func Section(title string, content g.Node, extras ...g.Node) g.Node {
	return h.Section(h.Div(h.Class("heading"), h.H2(g.Text(title)), h.Div(h.Class("actions"), g.Group(extras))), content)
}

// StatusColor is the color of a badge or a notice.
type StatusColor string

// These are the colors for badges and notices.
const (
	Neutral StatusColor = "neutral"
	Good    StatusColor = "good"
	Warning StatusColor = "warning"
	Bad     StatusColor = "bad"
)

// Badge is a short label, such as a state.
func Badge(tone StatusColor, text string) g.Node {
	return h.Span(h.Class("badge "+string(tone)), TruncatedText(text))
}

// NoticeBox is a message in a box.
func NoticeBox(tone StatusColor, text string, more ...g.Node) g.Node {
	return h.P(h.Class("notice "+string(tone)), TruncatedText(text), g.Group(more))
}

// NoticeWithList is a message in a box, with its reasons.
func NoticeWithList(tone StatusColor, text string, items []string) g.Node {
	return NoticeWithDetails(tone, TruncatedText(text), items)
}

// NoticeWithDetails is like NoticeWithList, for a message with links or several paragraphs.
func NoticeWithDetails(tone StatusColor, message g.Node, items []string) g.Node {
	list := h.Ul(g.Map(items, func(item string) g.Node { return h.Li(TruncatedText(item)) }))
	return h.Div(h.Class("notice "+string(tone)), message, g.If(len(items) > 0, list))
}

// MutedText is text of less importance.
func MutedText(text string) g.Node { return h.Span(h.Class("muted"), TruncatedText(text)) }

// EmptyState explains why there is nothing to show.
func EmptyState(text string) g.Node { return h.P(h.Class("card empty"), g.Text(text)) }

// Link is a link within the console.
func Link(label, url string) g.Node { return h.A(h.Href(url), TruncatedText(label)) }

// ButtonLink is a link that looks like a button.
func ButtonLink(label, url string) g.Node { return h.A(h.Class("button"), h.Href(url), g.Text(label)) }

// Footer is a line below a table, with a summary and buttons.
func Footer(summary string, buttons ...g.Node) g.Node {
	return h.Div(h.Class("footer"), MutedText(summary), h.Div(h.Class("actions"), g.Group(buttons)))
}

// StatCardRow renders a row of cards. Use StatCard to create each card.
func StatCardRow(cards ...g.Node) g.Node { return h.Dl(h.Class("stats"), g.Group(cards)) }

// StatCard renders a card with one value and its label. The value may have any type that Table.AddRow
// accepts.
func StatCard(label string, value any, extras ...g.Node) g.Node {
	node, _ := renderCellValue(value)
	return h.Div(h.Class("card"), h.Dt(renderLabel(label)), h.Dd(node, g.Group(extras)))
}
