package testkit

// OrdinaryTexts are messages and names with characters that unicode.IsPrint refuses.
var OrdinaryTexts = []string{
	"🧑\u200d💻 smaller pool",
	"❤\ufe0f\u200d🔥 1\ufe0f\u20e3",
	"🏴\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f Scotland",
	"می\u200cشود",
	"שלום\u200f!",
	"100\u00a0km",
	"山田\u3000太郎",
	"unassigned \U0001faff",
}
