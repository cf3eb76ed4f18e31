/* Reports which Python files a process loads, and which of their functions it runs, if REHEARSE_COVERAGE
 * is set. `file_log.rs` in the `containment` crate describes the reports.
 *
 * It needs Python 3.9 or later. Without a report, a result depends on the whole of each file.
 */
#include "interpreter.h"

#include <sys/syscall.h>

#define METH_VARARGS 1
/* The event of `sys.monitoring` for the start of a function. */
#define PY_START 1
/* Python reserves the IDs 0, 1, 2 and 5 for other kinds of tools. */
#define TOOL_ID 4
/* The place of `f_code` among the pointers of a `_PyInterpreterFrame`. Python 3.11 has no function for it. */
#define CODE_IN_FRAME 4

static bool has_interpreter_frames;
/* The slot in each code object that marks it as reported. */
static intptr_t slot;

static void report(const char *path, const char *word) {
    char text[PATH_MAX];
    int saved = errno;
    if (snprintf(text, sizeof text, "%s/.rehearse/%s", path, word) < (int)sizeof text)
        KERNEL(SYS_faccessat, AT_FDCWD, (long)text, F_OK);
    errno = saved;
}

/* The text lives as long as `object`. It is empty if it is not UTF-8. */
static const char *text_of(void *object, const char *attribute) {
    void *value = CALL(PyObject_GetAttrString, object, (void *)attribute);
    const char *text = value ? CALL(PyUnicode_AsUTF8, value) : nullptr;
    if (!text) CALL(PyErr_Clear, nullptr);
    CALL(Py_DecRef, value);
    return text ?: "";
}

/* An installed file changes only with its package, which is a reason to run everything again. A relative
 * name would mean another file after a change of directory. */
static bool is_own(const char *file) {
    return *file == '/' && !strstr(file, "/lib/python3") && !strstr(file, "-packages/");
}

static void report_code(void *code) {
    const char *file = text_of(code, "co_filename");
    if (!is_own(file)) return;
    if (!strcmp(text_of(code, "co_name"), "<module>")) return report(file, "loaded");
    void *line = CALL(PyObject_GetAttrString, code, "co_firstlineno");
    char word[16];
    snprintf(word, sizeof word, "%d", NUMBER(CALL(PyLong_AsLong, line)));
    CALL(Py_DecRef, line);
    report(file, word);
}

/* Before Python 3.12, this is much cheaper than a profile function, and covers all threads (PEP 523). */
static void *evaluate(void *thread, void *frame, int is_throwing) {
    void *code = has_interpreter_frames ? ((void **)frame)[CODE_IN_FRAME] : CALL(PyFrame_GetCode, frame);
    void *is_reported = nullptr;
    CALL(_PyCode_GetExtra, code, WORD(slot), &is_reported);
    /* A generator that gets an exception has either started before, or will run no code. */
    if (!is_reported && !is_throwing) {
        CALL(_PyCode_SetExtra, code, WORD(slot), code);
        report_code(code);
    }
    if (!has_interpreter_frames) CALL(Py_DecRef, code);
    void *(*evaluate_as_usual)(void *, void *, int) = SYMBOL(_PyEval_EvalFrameDefault);
    return evaluate_as_usual(thread, frame, is_throwing);
}

static void *on_start(void *disable, void *arguments) {
    report_code(CALL(PyTuple_GetItem, arguments, 0));
    CALL(Py_IncRef, disable);
    return disable;
}

static void monitor(void *monitoring) {
    static struct { const char *name; void *function; int flags; const char *doc; } method = {
        "on_start", on_start, METH_VARARGS, nullptr};
    void *(*call)(void *, const char *, const char *, ...) = SYMBOL(PyObject_CallMethod);
    void *callback = CALL(PyCFunction_NewEx, &method, CALL(PyObject_GetAttrString, monitoring, "DISABLE"));
    bool is_active = call(monitoring, "use_tool_id", "is", TOOL_ID, "rehearse") &&
                     call(monitoring, "register_callback", "iiO", TOOL_ID, PY_START, callback) &&
                     call(monitoring, "set_events", "ii", TOOL_ID, PY_START);
    if (!is_active) CALL(PyErr_Clear, nullptr);
}

static void install(void) {
    void *monitoring = CALL(PySys_GetObject, "monitoring");
    if (monitoring) return monitor(monitoring);
    /* Python 3.11 has introduced this symbol too. */
    has_interpreter_frames = SYMBOL(Py_Version);
    slot = (intptr_t)CALL(_PyEval_RequestCodeExtraIndex, nullptr);
    if (slot >= 0) CALL(_PyInterpreterState_SetEvalFrameFunc, CALL(PyInterpreterState_Get, nullptr), evaluate);
}

/* Imports list the project's directory, which must not make each new file there a change. */
static void report_search(void *path) {
    void *frame = CALL(PyEval_GetFrame, nullptr);
    if (!frame) return;
    void *code = CALL(PyFrame_GetCode, frame);
    const char *caller = text_of(code, "co_filename");
    if (strstr(caller, "importlib._bootstrap") || strstr(caller, "importlib/metadata") ||
        strstr(caller, "/importlib_metadata/") || strstr(caller, "/pkg_resources/")) {
        const char *directory = CALL(PyUnicode_AsUTF8, path);
        if (!directory) CALL(PyErr_Clear, nullptr);
        else if (*directory) report(directory, "searched");
    }
    CALL(Py_DecRef, code);
}

static int on_audit_event(const char *event, void *arguments, void *) {
    static bool is_installed;
    if (!strcmp(event, "os.listdir")) report_search(CALL(PyTuple_GetItem, arguments, 0));
    if (!is_installed && !strcmp(event, "exec") && NUMBER(CALL(Py_IsInitialized, nullptr))) {
        is_installed = true;
        install();
    }
    return 0;
}

[[gnu::constructor]] static void start(void) {
    if (getenv("REHEARSE_COVERAGE") && SYMBOL(PyFrame_GetCode)) CALL(PySys_AddAuditHook, on_audit_event);
}
