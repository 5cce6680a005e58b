-- What version 1 adds to the sandbox: `bit`, `struct`, read-only libraries, and the work that depends on
-- the sizes of arguments. Returns a function that the sandbox takes for the script.
--
-- This runs before each call of a script, so most functions are created only when the script uses them.

local script, size, charge, operate, structure = ...

local error, getfenv, next, select, setfenv, setmetatable = error, getfenv, next, select, setfenv, setmetatable
local rawequal, rawget, rawset, tonumber, type, unpack = rawequal, rawget, rawset, tonumber, type, unpack
local format, sub = string.format, string.sub
local abs, min = math.abs, math.min

-- The instructions for each MiB that the script has allocated. A function that fails may have copied any
-- string, and `next` may pass any number of deleted keys.
local FAILURE_PER_MIB, NEXT_PER_MIB = 4096, 64

---@return any ...
local function count(...)
    local values = select("#", ...)
    if values > 16 then
        charge(values, 0)
    end
    return ...
end

local function measure(one, other, ...)
    size(one)
    size(other)
    if select("#", ...) > 0 then
        for _, value in next, { count(...) } do
            size(value)
        end
    end
end

--- A function that counts its arguments from `first` on, because it may convert them to numbers.
---@param original function
---@param first number
---@return function
local function measuring(original, first)
    return function(...)
        measure(select(first, ...))
        return original(...)
    end
end

---@param is_done boolean
---@return boolean, any ...
local function attempted(is_done, ...)
    if not is_done then
        charge(0, FAILURE_PER_MIB)
    end
    return is_done, ...
end

local last_table, last_key

--- `next`. A traversal passes each deleted key once, so only its start is charged.
---@return any ...
local function step(list, key)
    if key == nil or key ~= last_key or not rawequal(list, last_table) then
        charge(0, NEXT_PER_MIB)
    end
    local value
    last_table, last_key, value = list, next(list, key)
    if last_key == nil then
        return nil
    end
    return last_key, value
end

local function refuse()
    error("Attempt to modify a readonly table", 2)
end

---@param library table
---@return table
local function read_only(library)
    return setmetatable({}, { __index = library, __newindex = refuse, __metatable = false })
end

---@param create fun(name: any): any
---@return table
local function lazy(create)
    return read_only(setmetatable({}, {
        __index = function(library, name)
            library[name] = create(name)
            return rawget(library, name)
        end,
    }))
end

---@param value any
---@return number
local function as_number(value)
    return tonumber(size(value)) or error("bad argument (number expected, got " .. type(value) .. ")", 0)
end

---@return string
local function to_hex(value, digits)
    digits = digits == nil and 8 or operate("tobit", as_number(digits), 0)
    local all = format(digits < 0 and "%08X" or "%08x", operate("tobit", as_number(value), 0) % 2 ^ 32)
    return sub(all, 9 - min(abs(digits), 8))
end

---@return function?
local function bit_function(name)
    -- The number of operands. 0 stands for any.
    local arities = { band = 0, bor = 0, bxor = 0, bnot = 1, bswap = 1, tobit = 1 }
    local shifts = { arshift = 2, lshift = 2, rol = 2, ror = 2, rshift = 2 }
    local arity = arities[name] or shifts[name]
    return name == "tohex" and to_hex or arity and function(one, ...)
        local result = operate(arity == 1 and name or "tobit", as_number(one), 0)
        local others = arity == 0 and select("#", ...) or arity - 1
        local values = others > 1 and { ... }
        for index = 1, others do
            result = operate(name, result, as_number(values and values[index] or not values and (...)))
        end
        return result
    end
end

---@return function?
local function struct_function(name)
    return (name == "pack" or name == "size" or name == "unpack") and function(...)
        local results, message = structure(name, { ... })
        return unpack(results or error(message, 0))
    end or nil
end

---@param globals table What the sandbox has built.
local function extend(globals)
    local math, string, table, redis = globals.math, globals.string, globals.table, globals.redis
    local gsub, pairs, pcall, xpcall = string.gsub, globals.pairs, globals.pcall, globals.xpcall
    local sort, unpack_range = table.sort, measuring(globals.unpack, 2)

    function string.gsub(subject, pattern, replacement, limit)
        local kind = type(replacement)
        return gsub(subject, pattern, (kind == "table" or kind == "function") and function(...)
            if kind == "table" then
                return size(replacement[(...)])
            end
            return size((replacement(...)))
        end or replacement, limit)
    end

    function table.sort(list, is_less)
        sort(list, is_less or function(one, other)
            return one < size(other)
        end)
    end

    -- Strings have these functions as methods, and do not look them up in the global library.
    for _, name in next, { "byte", "char", "find", "format", "gmatch", "gsub", "match", "rep", "sub" } do
        string[name] = measuring(string[name], name == "char" and 1 or 2)
    end

    local function measured(library, first)
        return lazy(function(name)
            return type(library[name]) == "function" and measuring(library[name], first) or library[name]
        end)
    end

    redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = "7.2.0", 0x070200
    rawset(globals, "bit", lazy(bit_function))
    rawset(globals, "struct", lazy(struct_function))
    globals.math, globals.string, globals.table = measured(math, 1), read_only(string), measured(table, 2)
    globals.cjson, globals.redis = read_only(globals.cjson), read_only(redis)
    globals.next, globals.tonumber = step, measuring(globals.tonumber, 2)

    function globals.pairs(list)
        pairs(list)
        return step, list, nil
    end

    function globals.pcall(...)
        return attempted(pcall(...))
    end

    function globals.xpcall(...)
        return attempted(xpcall(...))
    end

    function globals.select(index, ...)
        return select(size(index), ...)
    end

    -- Each argument takes the place of a result on the stack of Lua.
    function globals.unpack(list, first, last)
        if first == nil and last == nil then
            return count(unpack(list))
        end
        return unpack_range(list, first, last)
    end
end

return function(guard)
    local globals = getfenv(1)
    extend(globals)
    return setfenv(script, globals)(guard, size, count)
end
