package textfile

import (
	"strings"
	"testing"
)

func TestHeaderIsNeitherATitleNorARow(t *testing.T) {
	for name, c := range map[string]struct{ file, want string }{
		"title like a column":  {"Text\n\nid,text\n1,a", "id|text 4:1|a"},
		"padded title":         {"Text;\nof May;\nid;text\n1;a", "id|text 4:1|a"},
		"list that names text": {"text\nimage,text\nother", "text 2:image,text 3:other"},
		"label and value":      {"By,Ada\nid,text\n1,a", "id|text 3:1|a"},
		"wide title":           {"a,b,c\n\nid,n,text\n1,2,a", "id|n|text 4:1|2|a"},
		"joined files":         {"id,text\n1,a\n" + ByteOrderMark + "id,text\n2,b", "id|text 2:1|a 4:2|b"},
		"value like a column":  {"id,type,body\n1,image,a\n2,text,b\n3,text,c", `the header must have the column "text", got ["id" "type" "body"]`},
	} {
		if got := readTable(c.file); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestQuotesAreTextInAFileThatDoesNotQuote(t *testing.T) {
	for name, c := range map[string]struct{ file, want string }{
		"tabs":              {"Title\n\nid\ttext\n1\t\"Good\" one\n\n2\t\"open\n3\t\"c\"\n", `id|text 4:1|"Good" one 6:2|"open 7:3|"c"`},
		"list":              {"text\n\"Hi,\" she said\na, b", `text 2:"Hi," she said 3:a, b`},
		"quoted tabs":       {"id\ttext\n1\t\"a \"\"b\"\"\"\n2\t\"c\nd\"", "id|text 2:1|a \"b\" 3:2|c\nd"},
		"quoted list":       {"text\n\"a\nb\"", "text 2:a\nb"},
		"quoted line break": {"id\ttext\n1\t\"a\nb\tc\"", "id|text 2:1|a\nb\tc"},
	} {
		if got := readTable(c.file); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	long := "id\ttext\n" + strings.Repeat("1\t\"a\" "+strings.Repeat("b", 80)+"\n", headBytes/80) + "2\tlast"
	if got := readTable(long); !strings.HasSuffix(got, ":2|last") {
		t.Errorf("a long file ends with %q", got[max(len(got)-100, 0):])
	}
}
