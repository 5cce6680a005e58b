-- Builds what a script can see, and runs it. Returns true and its result, or false and its error.
--
-- No function here shows an address, or does much work without counting it. The script can change the
-- libraries, so this file keeps its own references to their functions. Lua's `gsub` must never call code of the
-- script: it has a large buffer on the stack of the thread.

local native, command, script, KEYS, ARGV, seed = ...

local error, getmetatable, next, pcall, rawget, rawset = error, getmetatable, next, pcall, rawget, rawset
local select, tonumber, tostring, type, unpack = select, tonumber, tostring, type, unpack
local byte, format, gsub, lower, rep = string.byte, string.format, string.gsub, string.lower, string.rep
local reverse, sub, upper = string.reverse, string.sub, string.upper
local concat, insert, remove, sort = table.concat, table.insert, table.remove, table.sort
local abs, floor, max, min = math.abs, math.floor, math.max, math.min

---@type table<string, true> The types whose values have no address.
local is_plain = { boolean = true, number = true, string = true, ["nil"] = true }

---@param instructions number
local function charge(instructions)
    if instructions > 16 then
        native.charge(instructions)
    end
end

---@param result string
---@return string
local function charged(result)
    charge(#result / 8)
    return result
end

---@return any ...
local function counted(...)
    charge(select("#", ...))
    return ...
end

---@generic T
---@param key T
---@return T
local function guard(key)
    if not is_plain[type(key)] then
        error("a " .. type(key) .. " cannot be the key of a table, because its address differs between members", 2)
    end
    return key
end

---@param value any
---@return string
local function as_string(value)
    if type(value) ~= "string" and type(value) ~= "number" then
        error("bad argument (string expected, got " .. type(value) .. ")", 0)
    end
    return tostring(value)
end

---@param value any
---@param default number?
---@return number
local function as_integer(value, default)
    local number = value == nil and default or tonumber(value)
    if not (number and abs(number) < 2 ^ 30) then
        error("bad argument (a number between -2^30 and 2^30 is expected)", 0)
    end
    return number < 0 and -floor(-number) or floor(number)
end

-- Errors

--- The results of `pcall`. An exceeded limit passes on.
---@param is_done boolean
---@return boolean, any ...
local function caught(is_done, ...)
    local failure = ...
    if not is_done and (type(failure) == "userdata" or failure == "not enough memory") then
        error(failure, 0)
    end
    return is_done, ...
end

--- The results of `pcall`, with its error passed through `handler`.
---@param handler fun(failure: any): any
---@param is_done boolean
---@return boolean, any ...
local function handled(handler, is_done, ...)
    if is_done then
        return true, ...
    end
    return false, (select(2, caught(pcall(handler, (...)))))
end

---@param failure any
---@return any
local function message_of(failure)
    return type(failure) == "table" and rawget(failure, "err") or failure
end

--- The results of a native function, unless it has failed.
---@param first any
---@return any ...
local function checked(first, ...)
    if first == false then
        error((...), 0)
    end
    return first, ...
end

-- Strings

---@return number?, number?, any ...
local function find(subject, pattern, from, plain)
    subject, from = as_string(subject), as_integer(from, 1)
    from = min(max(from < 0 and #subject + from or from - 1, 0), #subject)
    return checked(native.find(subject, as_string(pattern), from, plain and true or false))
end

--- The captures in the results of `find`, or else the whole match.
---@return any ...
local function captures(subject, first, last, ...)
    if not first then
        return nil
    elseif select("#", ...) == 0 then
        return charged(sub(subject, first, last))
    end
    return ...
end

---@param replacement string|number|table|function
---@param whole string
---@return string
local function substitute(replacement, whole, ...)
    if type(replacement) == "table" then
        return as_string(replacement[(...)] or whole)
    elseif type(replacement) == "function" then
        return as_string(replacement(...) or whole)
    end
    local found = { [0] = whole, ... }
    return charged(gsub(charged(as_string(replacement)), "%%(.)", function(escaped)
        return tonumber(escaped) and (found[tonumber(escaped)] or error("invalid capture index", 0)) or escaped
    end))
end

string.dump, string.gfind, string.find = nil, nil, find
getmetatable("").__metatable = false

---@return number ...
function string.byte(...)
    return counted(byte(...))
end

---@return any ...
function string.match(subject, pattern, from)
    return captures(subject, find(subject, pattern, from))
end

---@return fun(): any ...
function string.gmatch(subject, pattern)
    subject, pattern = as_string(subject), as_string(pattern)
    -- A caret is no anchor here.
    pattern = sub(pattern, 1, 1) == "^" and "%" .. pattern or pattern
    local at = 1
    local function advance(first, last, ...)
        at = first and max(first, last) + 1 or #subject + 2
        return captures(subject, first, last, ...)
    end
    return function()
        if at <= #subject + 1 then
            return advance(find(subject, pattern, at))
        end
    end
end

---@return string, number
function string.gsub(subject, pattern, replacement, limit)
    subject, pattern, limit = as_string(subject), as_string(pattern), as_integer(limit, 2 ^ 29)
    limit = sub(pattern, 1, 1) == "^" and min(limit, 1) or limit
    local parts, at, count = {}, 1, 0
    local function replace(first, last, ...)
        if first then
            local new = substitute(replacement, sub(subject, first, last), captures(subject, first, last, ...))
            -- After an empty match, the next character is copied.
            parts[count + 1] = sub(subject, at, first - 1) .. new .. (last < first and sub(subject, first, first) or "")
            at, count = max(first, last) + 1, count + 1
        end
        return first
    end
    repeat
    until count >= limit or at > #subject + 1 or not replace(find(subject, pattern, at))
    return charged(concat(parts) .. sub(subject, at)), count
end

---@return string
function string.rep(part, count)
    return charged(rep(part, part == "" and 0 or count))
end

for name, original in next, { format = format, lower = lower, reverse = reverse, sub = sub, upper = upper } do
    string[name] = function(...)
        return charged(original(...))
    end
end

-- Tables and numbers

table.foreach, table.foreachi, table.maxn, table.setn = nil, nil, nil, nil

---@return string
function table.concat(list, separator, first, last)
    first, last = as_integer(first, 1), as_integer(last, #list)
    charge(min(last - first, 2 ^ 22))
    return charged(concat(list, separator, first, last))
end

function table.insert(list, ...)
    charge(select("#", ...) > 1 and #list - as_integer((...)) or 0)
    insert(list, ...)
end

---@return any
function table.remove(list, position)
    charge(min(#list - as_integer(position, #list), #list))
    return remove(list, position)
end

-- A comparison in Lua counts its instructions.
function table.sort(list, is_less)
    sort(list, function(one, other)
        if is_less then
            return is_less(one, other)
        end
        return one < other
    end)
end

function math.randomseed(number)
    seed = tonumber(number) or error("bad argument #1 to 'randomseed' (number expected)", 2)
end

--- The generator of Park and Miller. Its products are exact in a double.
---@return number
function math.random(first, last)
    seed = max(floor(abs(seed)) % 2147483647, 1) * 48271 % 2147483647
    local fraction = seed / 2147483647
    if not first then
        return fraction
    end
    first, last = floor(last and first or 1), floor(last or first)
    if first > last then
        error("bad argument to 'random' (interval is empty)", 2)
    end
    return first + floor(fraction * (last - first + 1))
end

-- JSON

---@param character string
---@return string
local function escape(character)
    local named = { ["\b"] = "b", ["\f"] = "f", ["\n"] = "n", ["\r"] = "r", ["\t"] = "t" }
    local code = byte(character)
    return "\\" .. (named[character] or (code < 32 or code == 127) and format("u%04x", code) or character)
end

--- The length of a table as an array, or 0 if it is an object.
---@param value table
---@return number
local function array_length(value)
    local length, count = 0, 0
    for key in next, value do
        if type(key) ~= "number" or key < 1 or floor(key) ~= key then
            return 0
        end
        length, count = max(length, key), count + 1
    end
    if length > max(10, 2 * count) then
        error("Cannot serialise table: excessively sparse array", 0)
    end
    return length
end

---@param value any
---@return string
local function encode(value)
    if type(value) == "string" then
        return '"' .. charged(gsub(value, '[%c"\\/]', escape)) .. '"'
    elseif value == nil or value == native.null then
        return "null"
    elseif type(value) == "boolean" or type(value) == "number" and value * 0 == 0 then
        return tostring(value)
    elseif type(value) ~= "table" then
        error("Cannot serialise " .. type(value), 0)
    end
    local parts, length = {}, array_length(value)
    for index = 1, length do
        parts[index] = encode(rawget(value, index))
    end
    if length > 0 then
        return charged("[" .. concat(parts, ",") .. "]")
    end
    for key, element in next, value do
        parts[#parts + 1] = encode(as_string(key)) .. ":" .. encode(element)
    end
    return charged("{" .. concat(parts, ",") .. "}")
end

-- Redis

local redis = { LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3 }

---@return any
function redis.pcall(...)
    return command({ ... }, select("#", ...))
end

---@return any
function redis.call(...)
    local reply = command({ ... }, select("#", ...))
    return type(reply) == "table" and reply.err and error(reply) or reply
end

---@return { err: string }
function redis.error_reply(text)
    text = gsub(charged(as_string(text)), "^%-", "")
    return { err = find(text, " ", 1, true) and text or "ERR " .. text }
end

---@return { ok: string }
function redis.status_reply(text)
    return { ok = as_string(text) }
end

---@return string
function redis.sha1hex(text)
    return native.sha1(charged(as_string(text)))
end

-- A script runs on every member, and again at each restart, so it cannot write to a log.
function redis.log() end

---@return true
function redis.replicate_commands()
    return true
end

local globals = {
    ARGV = ARGV,
    KEYS = KEYS,
    _VERSION = _VERSION,
    assert = assert,
    cjson = {
        decode = function(text)
            return (select(2, checked(native.decode(as_string(text)))))
        end,
        encode = encode,
        null = native.null,
    },
    error = error,
    getmetatable = getmetatable,
    ipairs = ipairs,
    math = math,
    next = next,
    pairs = pairs,
    pcall = function(...)
        return handled(message_of, caught(pcall(...)))
    end,
    rawequal = rawequal,
    rawget = rawget,
    rawset = function(target, key, value)
        return rawset(target, guard(key), value)
    end,
    redis = redis,
    select = select,
    setmetatable = setmetatable,
    string = string,
    table = table,
    tonumber = function(value, base)
        return tonumber(type(value) == "string" and charged(value) or value, base)
    end,
    tostring = function(value)
        if is_plain[type(value)] then
            return tostring(value)
        end
        local metatable = getmetatable(value)
        local convert = type(metatable) == "table" and rawget(metatable, "__tostring")
        return (convert or type)(value)
    end,
    type = type,
    -- Lua's own overflows an integer for a long range.
    unpack = function(list, first, last)
        return counted(unpack(list, as_integer(first, 1), as_integer(last, #list)))
    end,
    xpcall = function(work, handler)
        return handled(handler, caught(pcall(work)))
    end,
}
globals._G = globals
setmetatable(globals, {
    __index = function(_, name)
        error("Script attempted to access nonexistent global variable '" .. tostring(guard(name)) .. "'", 2)
    end,
    __newindex = function()
        error("Attempt to modify a readonly table", 2)
    end,
})

local is_done, result = caught(pcall(setfenv(script, globals)(guard)))
if is_done or type(result) == "table" and type(rawget(result, "err")) == "string" then
    return is_done, result
end
return false, { err = "ERR " .. (is_plain[type(result)] and tostring(result) or "unknown error") }
