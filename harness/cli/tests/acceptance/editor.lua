-- Drives the language server in Neovim for editor.rs. Exits with 1 if a check fails.
local TIMEOUT_MS = 60000

local function ask(method, params)
  params.textDocument = vim.lsp.util.make_text_document_params()
  local _, reply = next(vim.lsp.buf_request_sync(0, "textDocument/" .. method, params, TIMEOUT_MS))
  return reply.result
end

local function wait_for_errors(count)
  local has_count = function() return #vim.diagnostic.get(0) == count end
  assert(vim.wait(TIMEOUT_MS, has_count), vim.inspect(vim.diagnostic.get(0)))
end

local is_ok, problem = pcall(function()
  vim.lsp.buf_attach_client(0, vim.lsp.start_client({ cmd = { os.getenv("REHEARSE"), "lsp" } }))
  wait_for_errors(1)
  local diagnostic = vim.diagnostic.get(0)[1]
  assert(diagnostic.message:find("unknown stage `procesing`"), diagnostic.message)

  local at = { line = diagnostic.lnum, character = diagnostic.col }
  local labels = vim.tbl_map(function(item) return item.label end, ask("completion", { position = at }))
  assert(vim.tbl_contains(labels, "committed"), vim.inspect(labels))

  local fixes = ask("codeAction", { range = { start = at, ["end"] = at }, context = { diagnostics = {} } })
  vim.lsp.util.apply_workspace_edit(fixes[1].edit, "utf-16")
  wait_for_errors(0)

  local hover = ask("hover", { position = at }).contents.value
  assert(hover:find("about to parse it"), hover)
  vim.cmd("write")
end)
if not is_ok then io.stderr:write(problem .. "\n") end
vim.cmd(is_ok and "qall" or "cquit")
