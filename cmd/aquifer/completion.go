package main

import (
	"io"
	"strings"

	"github.com/alecthomas/kong"
	"github.com/willabides/kongplete"
)

// completionVar holds the command line that the shell wants completed.
const completionVar = "COMP_LINE"

// completionScripts make a shell call aquifer with completionVar, and complete file names where aquifer has no word to offer.
// kongplete's own scripts serve only the login shell, and complete no file names.
var completionScripts = map[string]string{
	"bash": "complete -o default -C aquifer aquifer\n",
	"zsh": `(( $+functions[compdef] )) || { autoload -U compinit && compinit }
autoload -U bashcompinit && bashcompinit
complete -o default -C aquifer aquifer
`,
	"fish": `function __aquifer_complete
    COMP_LINE=(commandline -cp | string join ' ') aquifer
end
complete -c aquifer -f -n 'count (__aquifer_complete) >/dev/null' -a '(__aquifer_complete)'
`,
}

// completionCommand prints the script that sets up completion in a shell.
type completionCommand struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"bash, zsh or fish."`
}

func (c *completionCommand) Run(p *process) error {
	_, err := io.WriteString(p.stdout, completionScripts[c.Shell])
	return err
}

func (*completionCommand) examples() string {
	return `Examples:
  eval "$(aquifer completion bash)"     in ~/.bashrc
  eval "$(aquifer completion zsh)"      in ~/.zshrc
  aquifer completion fish | source      in ~/.config/fish/config.fish

Tab then completes commands and flags. aquifer must be on the PATH.

Try next: aquifer job <Tab>
`
}

// complete prints the words that can follow line, the value of completionVar.
func complete(parser *kong.Kong, line string) (code exitCode) {
	// A flag in place of a command belongs to the default command, which kongplete does not know.
	if words := strings.Fields(line); len(words) > 1 && strings.HasPrefix(words[1], "-") {
		root := parser.Model.Node
		root.Flags, root.Children = append(root.Flags, root.DefaultCmd.Flags...), nil
	}
	kongplete.Complete(parser, kongplete.WithExitFunc(func(c int) { code = exitCode(c) }))
	return code
}
