#!/usr/bin/env python3
"""Runs a command and prints its colored output as an SVG image of a terminal.

Usage: docs/screenshot.py COMMAND... > IMAGE.svg
"""
import html, os, re, shlex, subprocess, sys

COLUMNS, CELL_WIDTH, LINE_HEIGHT, MARGIN = 110, 8.4, 17, 16
# Colors by ANSI code. Bold text is white, and dim text is gray.
COLORS = {"1": "#ffffff", "2": "#8b949e", "31": "#ff7b72", "32": "#56d364", "33": "#e3b341"}
DEFAULT_COLOR = "#c9d1d9"

command = sys.argv[1:]
output = subprocess.run(
    command, env={**os.environ, "REHEARSE_COLOR": "always", "CARGO_TERM_QUIET": "true"},
    check=True, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
).stdout

spans, row, column, color = [], 1, 0, DEFAULT_COLOR
for index, part in enumerate(re.split(r"\x1b\[([\d;]*)m", f"$ {shlex.join(command)}\n{output}")):
    if index % 2:
        color = COLORS.get(part.split(";")[-1], DEFAULT_COLOR)
        continue
    # Position each word, so that tables line up in any font.
    for word in re.findall(r"\s|\S+", part):
        if word == "\n" or column + len(word) > COLUMNS:
            row, column = row + 1, 0
        if not word.isspace():
            spans.append(
                f'<text x="{MARGIN + column * CELL_WIDTH:.1f}" y="{MARGIN + row * LINE_HEIGHT}" '
                f'textLength="{len(word) * CELL_WIDTH:.1f}" fill="{color}">{html.escape(word)}</text>'
            )
        column += len(word.strip("\n"))

width, height = round(COLUMNS * CELL_WIDTH) + 2 * MARGIN, row * LINE_HEIGHT + 2 * MARGIN
print(
    f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" '
    f'viewBox="0 0 {width} {height}" '
    'font-family="Menlo, Consolas, DejaVu Sans Mono, monospace" font-size="14">',
    '<rect width="100%" height="100%" rx="8" fill="#161b22"/>', *spans, "</svg>", sep="\n",
)
