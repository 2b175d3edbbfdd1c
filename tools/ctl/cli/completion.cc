// SPDX-License-Identifier: Apache-2.0
//
// completion bash, zsh, fish: scripts that ask this tool what could come next, so that they cannot be out of date.
#include "commands.h"
#include "output/output.h"

namespace keyway::ctl {
namespace {

constexpr const char* kBash = R"sh(# bash completion of keywayctl; use: source <(keywayctl completion bash)
_keywayctl() {
  mapfile -t COMPREPLY < <(keywayctl __complete -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -o default -F _keywayctl keywayctl
)sh";

constexpr const char* kZsh = R"sh(#compdef keywayctl
# zsh completion of keywayctl; use: source <(keywayctl completion zsh)
_keywayctl() {
  local -a candidates
  candidates=(${(f)"$(keywayctl __complete -- "${(@)words[2,CURRENT]}" 2>/dev/null)"})
  if (( ${#candidates} )); then compadd -a candidates; else _files; fi
}
if [ "$funcstack[1]" = _keywayctl ]; then _keywayctl "$@"; else compdef _keywayctl keywayctl; fi
)sh";

constexpr const char* kFish = R"sh(# fish completion of keywayctl; use: keywayctl completion fish | source
complete -c keywayctl -a '(keywayctl __complete -- (commandline -opc)[2..] (commandline -ct) 2>/dev/null)'
)sh";

constexpr const char* kPowerShell =
    R"sh(# PowerShell completion of keywayctl; use: keywayctl completion powershell | Out-String | Invoke-Expression
Register-ArgumentCompleter -Native -CommandName keywayctl -ScriptBlock {
  param($word, $line, $cursor)
  $before = @($line.CommandElements | Select-Object -Skip 1 |
    Where-Object { $_.Extent.EndOffset -lt $cursor } | ForEach-Object { $_.Extent.Text })
  keywayctl __complete '--' @before "$word" 2>$null
}
)sh";

}  // namespace

void AddCompletionCommand(Command* root) {
  Command* const completion = root->Add("completion", "Print a completion script for a shell");
  completion->SetOutput(Command::Output::kText);
  for (const auto& [shell, script] : {std::pair("bash", kBash), std::pair("zsh", kZsh),
                                      std::pair("fish", kFish), std::pair("powershell", kPowerShell)}) {
    completion->Add(shell, std::string("Print the completion script for ") + shell,
                    [script = script](const Arguments&) {
                      Print(script);
                      return static_cast<int>(kOk);
                    });
  }
  root->Add("__complete", "", [=](const Arguments& words) {
    for (const std::string& candidate : root->Candidates(words)) PrintLine(candidate);
    return static_cast<int>(kOk);
  })->SetOutput(Command::Output::kText);
}

}  // namespace keyway::ctl
